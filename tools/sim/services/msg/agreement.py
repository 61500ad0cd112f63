"""Checker: all nodes have the same queues, with the same messages in the same order."""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.sync_periods import concurrent_snapshots
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation
from aisexec_tools.sim.services.msg.snapshot import QueueSnapshot

PROPERTY = "message agreement"


def check(history: History) -> None:
    """Compare the snapshots that nodes took at the same point in the total order."""
    if history.corrupted:
        return
    for records in concurrent_snapshots(history, "msg"):
        first = records[0]
        for record in records:
            one, other = first.content, record.content
            for key in one.queues.keys() | other.queues.keys():
                ours, theirs = one.queues.get(key), other.queues.get(key)
                if ours is None or theirs is None or not _agree(ours, theirs):
                    raise _differ(first, record, f"queue {key}: {ours} and {theirs}")
                if record.moment != "in step" and 0 in theirs.messages:
                    raise _differ(first, record, f"queue {theirs.name!r}, which lacks contents: {theirs}")
            if (one.groups, one.awaited) != (other.groups, other.awaited):
                raise _differ(first, record, f"groups or awaited replies: {one[1:3]} and {other[1:3]}")


def _agree(one: QueueSnapshot, other: QueueSnapshot) -> bool:
    """Return whether two queues are equal, treating a placeholder as equal to any message."""
    return (
        one._replace(messages=()) == other._replace(messages=())
        and len(one.messages) == len(other.messages)
        and all(a == b or 0 in (a, b) for a, b in zip(one.messages, other.messages, strict=True))
    )


def _differ(one: Snapshot, two: Snapshot, what: str) -> Violation:
    return Violation(
        PROPERTY,
        f"{name(one.incarnation)} and {name(two.incarnation)} ({one.moment}, ring {one.ring}) differ in"
        f" {what[:600]}",
        (one, two),
    )
