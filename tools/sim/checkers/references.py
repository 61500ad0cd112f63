"""Check that all nodes' reference counts of checkpoints and event channels match the open handles.

The counts are compared after the faults have ended and before the clients exit.

A ring may still wait only without quorum, or if some quorum could avoid all intact disks.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation
from aisexec_tools.sim.services.registry import SERVICES
from aisexec_tools.sim.services.simulated import Handle, References

PROPERTY = "references"


def check(history: History) -> None:
    if history.corrupted or history.settled_at is None:
        return
    for service in SERVICES.values():
        if service.references is None or service.waits_in_the_end(history):
            continue
        records = snapshots_of(history, service.name, "end")
        for record in records:
            opened = _opened(history, record)
            for handle in record.content.handles.keys() ^ opened.keys():
                who = f"program {handle[0]} of {name(record.incarnation)}"
                state = "open on the daemon only" if handle not in opened else "open on the client only"
                raise Violation(
                    PROPERTY, f"{who} has handle {handle[1]} ({opened.get(handle)!r}) {state}", (record,)
                )
            for other in records:
                _compare(service.references, record, other)


def _opened(history: History, record: Snapshot) -> dict[Handle, str]:
    """Return the names that a node's clients have open, according to the responses that they received."""
    found: dict[Handle, str] = {}
    for program in programs(history, record.service):
        if program.incarnation != record.incarnation or (
            program.ended is not None and program.ended.at < record.at
        ):
            continue
        for call in program.calls.values():
            if call.until > record.at or not call.done:
                continue
            if call.request.endswith(".open"):
                found[program.connected.pid, call.about[0]] = call.about[1]
            elif call.request.endswith(".close"):
                del found[program.connected.pid, call.about[0]]
    return found


def _compare(references: References, record: Snapshot, other: Snapshot) -> None:
    """Check that another node counts the same references for a node as that node does itself."""
    ours = references.here(record.content)
    theirs = references.by(other.content, record.incarnation[0])
    if ours != theirs:
        raise Violation(
            PROPERTY,
            f"programs of {name(record.incarnation)} have {dict(ours)} open, {name(other.incarnation)}"
            f" counts {theirs}",
            (record, other),
        )
