"""Check that at most one partition has quorum, and that the members of a ring agree on it.

All votes are expected, so any two quorate views must share a member.

With wait_for_all, members may disagree, as in corosync. A formerly quorate node whose synchronisation in a
ring of its own was interrupted still reports quorum in its last message about the old ring. The others then
stop waiting, while that node has recounted and waits for all.
"""

from __future__ import annotations

from aisexec.sim.checkers.index import index, name
from aisexec.sim.cluster.history import History, QuorumState, Violation

PROPERTY = "quorum"


def check(history: History) -> None:
    if history.corrupted or (history.votes is not None and not history.votes.provider):
        return
    quorate: dict[frozenset[int], QuorumState] = {}
    for verdict in index(history).verdicts:
        if verdict.quorate:
            quorate.setdefault(frozenset(verdict.members), verdict)
    views = list(quorate.items()) if history.one_quorum else []
    for place, (members, verdict) in enumerate(views):
        for others, other in views[:place]:
            if not members & others:
                raise Violation(
                    PROPERTY,
                    f"nodes {sorted(members)} have quorum in ring {verdict.ring}, and"
                    f" nodes {sorted(others)} in ring {other.ring}",
                    (other, verdict),
                )
    if history.votes is None or not history.votes.device:  # each node's quorum device votes independently
        _agree(history)


def _agree(history: History) -> None:
    for tenures in index(history).rings.values():
        first: QuorumState | None = None
        for tenure in tenures:
            verdict = tenure.verdict
            if verdict is None:
                continue
            if set(verdict.members) != set(tenure.members):
                text = f"{name(verdict.incarnation)} counts {verdict.members} in ring {verdict.ring}"
                raise Violation(PROPERTY, f"{text} of {tenure.members}", (verdict,))
            first = first or verdict
            if verdict.quorate != first.quorate and not verdict.waits:
                raise Violation(
                    PROPERTY,
                    f"in ring {verdict.ring} {name(verdict.incarnation)} says quorate={verdict.quorate},"
                    f" {name(first.incarnation)} quorate={first.quorate}",
                    (first, verdict),
                )
