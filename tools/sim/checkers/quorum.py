"""Check that at most one partition has quorum, and that the members of a ring agree on it.

All votes are expected, so any two quorate views must share a member.

With wait_for_all, members may disagree, as in corosync. A formerly quorate node whose synchronisation in a
ring of its own was interrupted still reports quorum in its last message about the old ring. The others then
stop waiting, while that node has recounted and waits for all until the ring has a term.

With auto_tie_breaker, each node takes the tie breaker from its own last majority, again as in corosync. Nodes
that come from different majorities, or from none, may then disagree about a half, and two halves may have
quorum. The ledger lets only one of them act, which the checkers of locks and services verify.
"""

from __future__ import annotations

from collections.abc import Collection

from aisexec_tools.sim.checkers.index import Ring, Tenure, index, name
from aisexec_tools.sim.checkers.standing import is_majority, weights
from aisexec_tools.sim.cluster.history import History, QuorumState, Violation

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
            if not members & others and not _may_differ(history, verdict, other):
                raise Violation(
                    PROPERTY,
                    f"nodes {sorted(members)} have quorum in ring {verdict.ring}, and"
                    f" nodes {sorted(others)} in ring {other.ring}",
                    (other, verdict),
                )
    if history.votes is None or not history.votes.device:  # each node's quorum device votes independently
        _agree(history)


def _may_differ(history: History, one: QuorumState, other: QuorumState) -> bool:
    """Return True if both verdicts are about a tie, and the nodes may know different tie breakers."""
    if not (_is_tie(history, one.members) and _is_tie(history, other.members)):
        return False
    majority = _last_majority(history, one)
    return majority is None or majority != _last_majority(history, other)


def _is_tie(history: History, members: Collection[int]) -> bool:
    votes = weights(history)
    is_half = sum(votes[nodeid] for nodeid in members) == sum(votes.values()) // 2
    return is_half and history.votes is not None and bool(history.votes.tie_breaker)


def _last_majority(history: History, verdict: QuorumState) -> Ring | None:
    """Return the node's last ring with a majority, or None if it had none or did not finish counting it."""
    last: Tenure | None = None
    for tenure in index(history).tenures[verdict.incarnation]:
        if tenure.at <= verdict.at and is_majority(history, tenure.members):
            last = tenure
    return None if last is None or last.verdict is None else last.ring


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
            if verdict.quorate != first.quorate and not (
                verdict.waits or _may_differ(history, verdict, first)
            ):
                raise Violation(
                    PROPERTY,
                    f"in ring {verdict.ring} {name(verdict.incarnation)} says quorate={verdict.quorate},"
                    f" {name(first.incarnation)} quorate={first.quorate}",
                    (first, verdict),
                )
