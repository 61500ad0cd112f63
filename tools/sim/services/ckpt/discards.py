"""Checks that a client which has sent IDENTIFY learns of a merge that discards its acknowledged write.

The checker judges the last write of each section, if no other call has changed that section meanwhile. A
client is never told if its node has changed nothing.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs, snapshots_of
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.ckpt.merging import CHANGES
from aisexec_tools.sim.services.ckpt.writes import Writes

PROPERTY = "checkpoint discards"


def check(history: History) -> None:
    """Check the clients that have sent IDENTIFY."""
    using = programs(history, "ckpt")
    asked = [(one, call) for one in using for call in one.calls.values() if call.request == "ckpt.identify"]
    if history.corrupted or not asked:
        return
    writes = Writes(history)
    writers = {one.incarnation[0] for one in using for call in one.calls.values() if call.request in CHANGES}
    for program, call in asked:
        if program.events and program.incarnation[0] not in writers:
            raise Violation(PROPERTY, f"{program} is told of discarded changes, but its node has made none")
        if call.done:
            _check_writes(history, writes, program, call)


def _check_writes(history: History, writes: Writes, program: ClientHistory, identify: Call) -> None:
    number = identify.about[0]
    own = [
        write
        for write in writes.by_call.values()
        if write.program is program and write.call.about[0] == number and write.call.until > identify.until
    ]
    for record in snapshots_of(history, "ckpt", "leaving", "end"):
        if record.incarnation != program.incarnation:
            continue
        held = record.content.checkpoints.get(record.content.handles.get((program.connected.pid, number)))
        if held is None or not held.complete or held.durable:
            continue
        for write in own:
            section = held.sections.get(write.key)
            is_told = any(event.at >= write.call.until for event in program.events)
            if is_told or write.call.until >= record.at:
                continue
            if text := writes.lost(write, None if section is None else section.data, record.at):
                raise Violation(PROPERTY, f"{program} is not told that {text}", (record,))
