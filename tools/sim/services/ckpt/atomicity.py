"""Checks that a section which is written in pieces always holds the whole data of one call.

This covers every read in pieces, and every replica after each synchronisation, restart and power cut.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import index, name
from aisexec_tools.sim.cluster.history import History, Record, Snapshot, Violation
from aisexec_tools.sim.services.ckpt.program import LONG

PROPERTY = "checkpoint atomicity"


def check(history: History) -> None:
    """Check all snapshots and all reads of the section LONG."""
    using = programs(history, "ckpt")
    if history.corrupted or not using:
        return
    versions = {
        history.messages[call.about[3]]
        for program in using
        for call in program.calls.values()
        if call.request in ("ckpt.create", "ckpt.overwrite") and call.about[2] == LONG
    }
    for program in using:
        for event in program.events:
            if event.event == "downloaded" and event.content[1] not in versions:
                raise _violation(f"{program} reads", event.content[1], event)
    for record in index(history).for_services:
        if isinstance(record, Snapshot) and record.service == "ckpt":
            for checkpoint in record.content.checkpoints.values():
                section = checkpoint.sections.get(LONG)
                if section is not None and section.data is not None and section.data not in versions:
                    raise _violation(f"{name(record.incarnation)} has", section.data, record)


def _violation(subject: str, data: bytes, record: Record) -> Violation:
    text = f"{subject} {len(data)} bytes from {data[:20]!r} to {data[-20:]!r}, which no call has written"
    return Violation(PROPERTY, text, (record,))
