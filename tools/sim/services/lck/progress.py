"""Checks that waiting lock requests are granted once all faults have healed.

At the end, a ring with nothing to wait for grants, and no client waits for a free lock.

A ring may withhold grants only while it may have to wait for quorum or for an absent node.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.standing import must_have_taken_over
from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "lock progress"


def check(history: History) -> None:
    """Check that at the end no request waits for a free resource, and all lock tables agree."""
    if history.corrupted or history.settled_at is None:
        return
    # This check and "left behind" excuse a node that does not grant, so that claim must be justified.
    for record in snapshots_of(history, "lck", "end", "rest"):
        if not record.content.grants and must_have_taken_over(history, record.at):
            text = f"{name(record.incarnation)} does not grant all locks, but has nothing to wait for"
            raise Violation(PROPERTY, text, (record,))
    ends = snapshots_of(history, "lck", "end")
    for record in ends:
        for resource, content in record.content.resources.items():
            here = any(nodeid in history.alive for nodeid, _ in content.locks)
            if record.content.grants and here and not any(content.locks.values()):
                raise Violation(
                    PROPERTY,
                    f"{name(record.incarnation)}: {sorted(content.locks)} wait for {resource!r}, which is"
                    " free",
                    (record,),
                )
        if record.content.resources != ends[0].content.resources:
            raise Violation(
                PROPERTY,
                f"{name(record.incarnation)} and {name(ends[0].incarnation)} have different lock tables",
                (ends[0], record),
            )
