"""Checks that an acknowledged write stays until it is overwritten or deleted, or its section expires.

The check covers the writer's later reads, and the state of the writer's node when it leaves the ring. Other
checkers cover the other nodes and merges.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.sync_periods import SyncPeriod, sync_periods
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot
from aisexec_tools.sim.services.ckpt.writes import Write, Writes

PROPERTY = "checkpoint durability"

Latest = dict[tuple[int, int, bytes], Write]
"""The last write for each combination of pid, handle number and section id."""


def check(history: History) -> None:
    """Check all writes that returned OK."""
    if history.corrupted or not programs(history, "ckpt"):
        return
    writes = Writes(history)
    for stay in sync_periods(history, "ckpt"):
        latest: Latest = {}
        for program, call in stay.answered:
            write = writes.by_call.get(id(call))
            if write is not None:
                latest[program.connected.pid, call.about[0], write.key] = write
            elif call.request == "ckpt.read":
                write = latest.get((program.connected.pid, call.about[0], call.about[2]))
                data = call.answer.result[0] if call.answer is not None and call.done else None
                if write is not None and (why := writes.lost(write, data, call.until)):
                    raise Violation(PROPERTY, f"{program} reads: {why}", (write.call.called, call.called))
        _check_end(stay, latest, writes)


def _check_end(stay: SyncPeriod, latest: Latest, writes: Writes) -> None:
    end = stay.end
    if end is None:
        return
    for (pid, number, key), write in latest.items():
        if (pid, number) not in end.content.handles:
            continue  # the client has closed the checkpoint
        held: CheckpointSnapshot | None = end.content.checkpoints.get(end.content.handles[pid, number])
        if held is None:
            raise Violation(PROPERTY, f"{write.program} has the missing {write.name!r} open", (end,))
        section = held.sections.get(key)
        data = None if section is None else section.data
        if held.complete and (why := writes.lost(write, data, end.at)):
            raise Violation(PROPERTY, f"its node leaves its ring: {why}", (write.call.called, end))
