"""Predict quorum after the loss of nodes by applying the rules of votequorum(5), without any I/O.

The only input is a `Situation`. Where the outcome depends on a quorum device's choice, both cases are
computed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum

from aisexec_ipc.votes import (
    TieBreaker,
    first_of_list,
    is_tie,
    is_two_node,
    should_lower_expected_votes,
    votes_needed,
)


class UnknownNodeError(Exception):
    """A node named on the command line is neither configured nor a member."""


class Reason(Enum):
    """Why a partition has or lacks quorum. The values appear in the JSON output."""

    VOTES = "votes"
    TWO_NODE = "two_node"
    TIE_BREAKER = "auto_tie_breaker"
    DEVICE_MASTER = "qdevice_master_wins"
    TOO_FEW_VOTES = "too_few_votes"
    WAITING = "wait_for_all"
    NOBODY = "nobody_left"


@dataclass(frozen=True)
class Voter:
    """A node with its own votes and the total votes that it expects."""

    nodeid: int
    name: str
    votes: int = 1
    expected: int = 0

    @property
    def label(self) -> str:
        """The node's name, or "node <id>" if it has none."""
        return self.name or f"node {self.nodeid}"

    def as_json(self) -> dict[str, object]:
        return {"nodeid": self.nodeid, "name": self.name, "votes": self.votes}


@dataclass(frozen=True)
class Situation:
    """The cluster's quorum state as one node sees it.

    members: the nodes in the ring. absent: the other configured nodes.
    quorum: the votes needed now. expected_votes: the local node's value.
    waiting: wait_for_all has not yet seen all nodes.
    lowest, highest: the extreme node ids of the last quorate membership.
    tie_nodes: the list in auto_tie_breaker_node. window: last_man_standing_window in milliseconds.
    least_expected: the floor to which allow_downscale may lower the expected votes.
    device_votes: the votes that a quorum device currently gives this partition, or 0.
    """

    members: tuple[Voter, ...]
    expected_votes: int
    quorum: int
    quorate: bool
    absent: tuple[Voter, ...] = ()
    two_node: bool = False
    wait_for_all: bool = False
    waiting: bool = False
    tie_breaker: TieBreaker = TieBreaker.NONE
    tie_nodes: tuple[int, ...] = ()
    lowest: int = 0
    highest: int = 0
    last_man_standing: bool = False
    window: int = 0
    allow_downscale: bool = False
    least_expected: int = 0
    device_votes: int = 0
    device_name: str = ""
    device_master_wins: bool = False


@dataclass(frozen=True)
class Side:
    """A partition and its quorum state.

    `votes` excludes a quorum device, and `needed` is the quorum threshold. `quorate` is None if it depends on
    the device; `with_device` and `without_device` give both outcomes.
    """

    nodes: tuple[Voter, ...]
    votes: int
    needed: int
    quorate: bool | None
    reason: Reason
    with_device: bool | None = None
    without_device: bool | None = None

    def as_json(self) -> dict[str, object]:
        return {
            "nodes": [node.as_json() for node in self.nodes],
            "votes": self.votes,
            "quorum": self.needed,
            "quorate": self.quorate,
            "reason": self.reason.value,
            "quorate_with_qdevice": self.with_device,
            "quorate_without_qdevice": self.without_device,
        }


@dataclass(frozen=True)
class Step:
    """The result of losing one node, in a sequence of losses with time to settle in between."""

    gone: Voter
    side: Side
    expected_votes: int
    quorum: int
    """The votes needed for quorum once the cluster has settled after this loss."""

    def as_json(self) -> dict[str, object]:
        return {
            "gone": self.gone.as_json(),
            "remaining": self.side.as_json(),
            "expected_votes": self.expected_votes,
            "quorum": self.quorum,
        }


@dataclass(frozen=True)
class Verdict:
    """The prediction for one --what-if question.

    gone: the named nodes that are members. absent: the named nodes that are not.
    remaining: the other members, if all named nodes fail at once.
    cut_off: the named members as a partition of their own, or None if there are none.
    settled: (expected votes, quorum) after the last_man_standing window, if that lowers them.
    critical: the nodes whose loss, if it came next, would end quorum.
    one_by_one: the result of losing the nodes in sequence, if last_man_standing or allow_downscale makes that
    differ.
    """

    situation: Situation
    gone: tuple[Voter, ...]
    absent: tuple[Voter, ...]
    remaining: Side
    cut_off: Side | None
    settled: tuple[int, int] | None
    critical: tuple[Voter, ...]
    one_by_one: tuple[Step, ...]


def find(situation: Situation, words: Sequence[str]) -> tuple[Voter, ...]:
    """Look up nodes by name or id, dropping duplicates. Raise UnknownNodeError for an unknown one."""
    known = (*situation.members, *situation.absent)
    found: dict[int, Voter] = {}
    for word in words:
        match = [voter for voter in known if word in (voter.name, str(voter.nodeid))]
        if not match:
            names = ", ".join(f"{voter.name or '-'} ({voter.nodeid})" for voter in known)
            raise UnknownNodeError(f"There is no node {word!r}; known nodes: {names}")
        found[match[0].nodeid] = match[0]
    return tuple(found.values())


def consider(situation: Situation, words: Sequence[str]) -> Verdict:
    """Predict quorum after the loss of the named nodes. Raise UnknownNodeError for an unknown one."""
    named = find(situation, words)
    gone = tuple(voter for voter in named if voter in situation.members)
    remaining = evaluate(situation, _without(situation.members, gone))
    after = settle(situation, remaining)
    shrunk = (after.expected_votes, after.quorum)
    return Verdict(
        situation=situation,
        gone=gone,
        absent=tuple(voter for voter in named if voter not in situation.members),
        remaining=remaining,
        cut_off=evaluate(situation, gone) if gone else None,
        settled=shrunk if gone and after.quorum != remaining.needed else None,
        critical=tuple(_critical(after)) if remaining.quorate else (),
        one_by_one=tuple(_one_by_one(situation, gone)) if _order_matters(situation, gone) else (),
    )


def evaluate(situation: Situation, nodes: tuple[Voter, ...]) -> Side:
    """Return the quorum state of a partition made of these nodes."""
    votes = sum(node.votes for node in nodes)
    quorate, needed, reason = _count(situation, nodes, device=False)
    if not situation.device_votes or not nodes:
        return Side(nodes, votes, needed, quorate, reason)
    aided, needed_with, reason_with = _count(situation, nodes, device=True)
    if aided == quorate:
        return Side(nodes, votes, needed, quorate, reason, aided, quorate)
    return Side(nodes, votes, needed_with, None, reason_with, aided, quorate)


def _count(situation: Situation, nodes: tuple[Voter, ...], *, device: bool) -> tuple[bool, int, Reason]:
    if not nodes:
        return False, situation.quorum, Reason.NOBODY
    total = sum(node.votes for node in nodes) + device * situation.device_votes
    expected = max(node.expected for node in nodes)
    two_node = is_two_node(situation.two_node, len(nodes) + device)
    needed = votes_needed(expected, total, two_node=two_node, at_least=situation.quorum)
    if situation.waiting and total != situation.expected_votes:
        return False, needed, Reason.WAITING
    if total >= needed:
        return True, needed, Reason.TWO_NODE if two_node else Reason.VOTES
    if _breaks_tie(situation, nodes, total, needed):
        return True, needed, Reason.TIE_BREAKER
    if device and situation.device_master_wins:
        return True, needed, Reason.DEVICE_MASTER
    return False, needed, Reason.TOO_FEW_VOTES


def _breaks_tie(situation: Situation, nodes: tuple[Voter, ...], total: int, needed: int) -> bool:
    gone = len(situation.members) - len(nodes)
    if not is_tie(total, situation.expected_votes, gone, needed):
        return False
    return deciding_node(situation) in {node.nodeid for node in nodes}


def deciding_node(situation: Situation) -> int | None:
    """Return the id of the auto_tie_breaker node, whose half stays quorate in an even split, or None."""
    match situation.tie_breaker:
        case TieBreaker.NONE:
            return None
        case TieBreaker.LOWEST:
            return situation.lowest
        case TieBreaker.HIGHEST:
            return situation.highest
        case _:
            return first_of_list(situation.tie_nodes, {node.nodeid for node in situation.members})


def settle(situation: Situation, side: Side, *, cleanly: bool = False) -> Situation:
    """Return a partition's situation once settled. `cleanly` means that the others shut down cleanly."""
    nodes = side.nodes
    highest = max((node.expected for node in nodes), default=0)
    after = replace(
        situation,
        members=nodes,
        quorum=side.needed,
        quorate=bool(side.quorate),
        waiting=situation.wait_for_all and not side.quorate,
        expected_votes=max(highest, situation.expected_votes),
    )
    if side.quorate and nodes:
        ids = [node.nodeid for node in nodes]
        if side.reason is not Reason.TIE_BREAKER:
            after = replace(after, lowest=min(ids), highest=max(ids))
    if side.quorate and _window_runs(situation, nodes):
        return _expect(after, len(nodes))
    if cleanly and situation.allow_downscale:
        return _expect(after, len(nodes), least=situation.least_expected)
    return after


def _window_runs(situation: Situation, nodes: tuple[Voter, ...]) -> bool:
    """Return True if last_man_standing recalculates the expected votes after its window."""
    if not situation.last_man_standing or any(node.votes > 1 for node in situation.members):
        return False
    # This rule uses the lowest node id, whatever auto_tie_breaker_node says.
    lowest_is_here = situation.lowest in {node.nodeid for node in nodes}
    tie = situation.tie_breaker is not TieBreaker.NONE and lowest_is_here
    left = len(nodes) < len(situation.members)
    return should_lower_expected_votes(len(nodes), situation.quorum, someone_left=left, has_tie_breaker=tie)


def _expect(situation: Situation, votes: int, *, least: int = 0) -> Situation:
    """Recalculate with `votes` expected votes. Quorum is computed from at least `least` votes."""
    members = tuple(replace(node, expected=votes) for node in situation.members)
    total = sum(node.votes for node in members)
    two_node = is_two_node(situation.two_node, len(members))
    quorum = votes_needed(max(votes, least), total, two_node=two_node)
    return replace(situation, members=members, expected_votes=votes, quorum=quorum)


def _critical(situation: Situation) -> Iterator[Voter]:
    for node in situation.members:
        if not evaluate(situation, _without(situation.members, (node,))).quorate:
            yield node


def _order_matters(situation: Situation, gone: Sequence[Voter]) -> bool:
    return (situation.last_man_standing and len(gone) > 1) or (situation.allow_downscale and bool(gone))


def _one_by_one(situation: Situation, gone: Sequence[Voter]) -> Iterator[Step]:
    for node in gone:
        present = next(member for member in situation.members if member.nodeid == node.nodeid)
        side = evaluate(situation, _without(situation.members, (present,)))
        if situation.allow_downscale:
            side = _leave(situation, present, side)
        situation = settle(situation, side, cleanly=True)
        yield Step(node, side, situation.expected_votes, situation.quorum)


def _leave(situation: Situation, node: Voter, side: Side) -> Side:
    """Return the remaining partition after a clean shutdown, which lowers the expected votes immediately."""
    rest = _without(situation.members, (node,))
    if not rest:
        return side
    reported = _expect(replace(situation, members=rest), len(rest), least=situation.least_expected)
    return evaluate(reported, reported.members)


def _without(nodes: tuple[Voter, ...], gone: Sequence[Voter]) -> tuple[Voter, ...]:
    ids = {node.nodeid for node in gone}
    return tuple(node for node in nodes if node.nodeid not in ids)
