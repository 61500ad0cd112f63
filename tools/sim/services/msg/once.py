"""Checker: an acknowledged message is either read or still queued, and it is read only once.

A message may be delivered again only if its reader's node was separated from the others, and never with both
`removal: first` and `partition: wait`, unless a quorum device or `two_node` gave quorum to a disjoint ring.
A durable queue may redeliver on the same node, because the majority's state wins.
With the defaults, a message survives while a member of its sender's last ring with quorum does. With
`guarantee: agreed` it may be lost with its sender's node, and with `partition: go` with its partition.

A reader that dies may lose one message of its own queue.
"""

from __future__ import annotations

from itertools import pairwise

from aisexec_tools.sim.checkers.calls import programs, serial, snapshots_of
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.checkers.standing import has_rival
from aisexec_tools.sim.cluster.history import History, Incarnation, Started, Violation
from aisexec_tools.sim.services.msg.keys import is_safe, removes_first, waits
from aisexec_tools.sim.services.msg.power import is_durable
from aisexec_tools.sim.services.msg.reads import Read, Sent, first_unexplained, read, sent
from aisexec_tools.sim.services.msg.replicas import has_quorate_survivor, has_survivor

PROPERTY = "messages once"

RING_CHANGE_TOKENS = 10
"""Maximum time from the breaking of a ring to the next configuration, in token timeouts."""


def check(history: History) -> None:
    """Check every message for fabrication, duplication and loss."""
    using = programs(history, "msg")
    if history.corrupted or not using:
        return
    messages, reads = sent(history), read(history)
    copied = {
        call.about[0]
        for program in using
        for call in program.calls.values()
        if call.request == "msg.group" and call.about[1] == "broadcast"
    }
    for number, found in reads.items():
        if number not in messages:
            raise Violation(
                PROPERTY, f"{found[0].program} got a message that was never sent", (found[0].call.called,)
            )
        if messages[number].destination not in copied:
            _check_again(history, found)
    if history.settled_at is not None:
        _check_lost(history, messages, reads)


def _check_again(history: History, reads: list[Read]) -> None:
    for one, again in pairwise(reads):
        never = removes_first(history) and waits(history) and not _had_two_quorums(history, one, again)
        if never or (_were_together(history, one, again) and not _may_be_undone(history, one)):
            what = (
                f"{again.program} got a message at {again.at:.6f} that {one.program} had got at {one.at:.6f}"
            )
            raise Violation(PROPERTY, what, (one.call.called, again.call.called))


def _had_two_quorums(history: History, one: Read, again: Read) -> bool:
    """Return whether a ring that is disjoint from that of the first read may have had quorum by the second.
    """
    if history.one_quorum or not history.votes.provider:
        return not history.one_quorum
    tenures = index(history).tenures[one.program.incarnation]
    rings = (tenure for tenure in tenures if tenure.at <= one.at and one.call.called.at <= tenure.left_at)
    return any(has_rival(history, tenure, again.at) for tenure in rings if tenure.ring is not None)


def _may_be_undone(history: History, one: Read) -> bool:
    """Return whether the read was from a durable queue just as its node was cut off from the majority."""
    if not is_durable(history) or removes_first(history):
        return False
    for tenure in index(history).tenures[one.program.incarnation]:
        change = tenure.transitional
        if change is not None and tenure.at <= one.at <= tenure.left_at:
            nodes = {incarnation[0] for incarnation in index(history).tenures}
            cut_off = len(change.members) < len(tenure.members) and 2 * len(change.members) <= len(nodes)
            return cut_off and change.at - one.at < RING_CHANGE_TOKENS * _token(history)
    return False


def _token(history: History) -> float:
    return max(record.token for record in history.records if isinstance(record, Started))


def _were_together(history: History, one: Read, again: Read) -> bool:
    """Return whether the first reader's node stayed up, and both nodes shared every ring between the reads.

    With `removal: first` the node may die, because the removal was delivered before the read.
    """
    incarnation, other = one.program.incarnation, again.program.incarnation
    until = min(index(history).until(incarnation), again.at)
    if until < again.at and not removes_first(history):
        return False
    between = one.at, until
    return _was_member(history, incarnation, other[0], *between) and _was_member(
        history, other, incarnation[0], *between
    )


def _was_member(history: History, incarnation: Incarnation, nodeid: int, begin: float, end: float) -> bool:
    """Return whether `nodeid` was in every ring of the incarnation `incarnation` between `begin` and `end`.
    """
    sync_periods = [
        tenure
        for tenure in index(history).tenures[incarnation]
        if tenure.at <= end and tenure.left_at >= begin
    ]
    return all(
        nodeid in tenure.members and (tenure.transitional is None or _along(tenure, nodeid, end))
        for tenure in sync_periods
    )


def _along(tenure: object, nodeid: int, until: float) -> bool:
    change = tenure.transitional  # type: ignore[attr-defined]
    return change.at > until or nodeid in change.members


def _must_survive(history: History, one: Sent) -> bool:
    """Return whether a message must survive: its sender's node does, or with `safe` a member of its ring."""
    indexed, incarnation, at = index(history), one.program.incarnation, one.call.until
    if indexed.until(incarnation) == float("inf"):
        return True
    if not is_safe(history):
        return False
    if waits(history) and has_quorate_survivor(history, incarnation, at):
        return True
    return has_survivor(history, incarnation, at)


def _check_lost(history: History, messages: dict[int, Sent], reads: dict[int, list[Read]]) -> None:
    ends = snapshots_of(history, "msg", "end")
    if not ends:
        return
    calls = [call for program in programs(history, "msg") for call in program.calls.values()]
    dropped = {call.about[0] for call in calls if call.request == "msg.unlink"}
    dropped |= {call.about[1] for call in calls if call.request == "msg.open" and not call.about[2]}
    stay = {queue.name for queue in ends[0].content.queues.values() if queue.persistent and queue.linked}
    waiting = {number for queue in ends[0].content.queues.values() for number in queue.messages}
    missing = []
    for number, one in messages.items():
        if not one.call.done or one.call.request != "msg.send" or not _must_survive(history, one):
            continue
        if one.destination not in stay or one.destination in dropped or number in reads:
            continue
        if serial(history, number) not in waiting:
            missing.append(one)
    if (lost := first_unexplained(history, missing)) is not None:
        what = (
            f"the message that {lost.program} sent to {lost.destination!r} at {lost.call.until:.6f} is lost"
        )
        raise Violation(PROPERTY, what, (lost.call.called,))
