"""A message that was taken is read, or waits in its queue; and it is read once.

It comes again only when its reader's node was lost to the others, and not even then if it leaves its queue
first and only who has quorum reads.  Of a durable queue it may then come again on the same node, too: what
the others have counts.  A message may be gone with the sender's node, unless it is safe.
"""

from __future__ import annotations

from itertools import pairwise

from aisexec.sim.checkers.calls import held, programs, serial
from aisexec.sim.checkers.index import index
from aisexec.sim.cluster.history import History, Life, Started, Violation
from aisexec.sim.services.msg.keys import is_safe, removes_first, waits
from aisexec.sim.services.msg.power import is_durable
from aisexec.sim.services.msg.reads import Read, Sent, gone_with_readers, read, sent

PROPERTY = "messages once"

LAST_MOMENT = 10
"""Token timeouts from when a ring breaks until its nodes have another one."""


def check(history: History) -> None:
    """Message by message."""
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
                PROPERTY, f"{found[0].program} got a message that nobody sent", (found[0].call.called,)
            )
        if messages[number].destination not in copied:
            _check_again(history, found)
    if history.settled_at is not None:
        _check_lost(history, messages, reads)


def _check_again(history: History, reads: list[Read]) -> None:
    never = removes_first(history) and waits(history) and history.one_quorum
    for one, again in pairwise(reads):
        if never or (_were_together(history, one, again) and not _may_be_undone(history, one)):
            what = (
                f"{again.program} got a message at {again.at:.6f} that {one.program} had got at {one.at:.6f}"
            )
            raise Violation(PROPERTY, what, (one.call.called, again.call.called))


def _may_be_undone(history: History, one: Read) -> bool:
    """It was read from a durable queue just as its node was cut off from half of the nodes or more."""
    if not is_durable(history) or removes_first(history):
        return False
    for passage in index(history).passages[one.program.life]:
        change = passage.transitional
        if change is not None and passage.at <= one.at <= passage.left_at:
            nodes = {life[0] for life in index(history).passages}
            cut_off = len(change.members) < len(passage.members) and 2 * len(change.members) <= len(nodes)
            return cut_off and change.at - one.at < LAST_MOMENT * _token(history)
    return False


def _token(history: History) -> float:
    return max(record.token for record in history.records if isinstance(record, Started))


def _were_together(history: History, one: Read, again: Read) -> bool:
    """The first reader's node was up all the time, and each was in the other's rings.

    With `removal: first` it may die: all had heard of it before the program got the message.
    """
    life, other = one.program.life, again.program.life
    until = min(index(history).until(life), again.at)
    if until < again.at and not removes_first(history):
        return False
    between = one.at, until
    return _had(history, life, other[0], *between) and _had(history, other, life[0], *between)


def _had(history: History, life: Life, nodeid: int, begin: float, end: float) -> bool:
    """The other node in all its rings between these moments."""
    stays = [
        passage for passage in index(history).passages[life] if passage.at <= end and passage.left_at >= begin
    ]
    return all(
        nodeid in passage.members and (passage.transitional is None or _along(passage, nodeid, end))
        for passage in stays
    )


def _along(passage: object, nodeid: int, until: float) -> bool:
    change = passage.transitional  # type: ignore[attr-defined]
    return change.at > until or nodeid in change.members


def _has_to_stay(history: History, one: Sent) -> bool:
    """Its node is up, or with `guarantee: safe` one that was in its ring when it was answered."""
    indexed, life, at = index(history), one.program.life, one.call.until
    if indexed.until(life) == float("inf"):
        return True
    if not is_safe(history):
        return False
    rings = [passage.ring for passage in indexed.passages[life] if passage.at <= at <= passage.left_at]
    lives = {passage.life for ring in rings if ring is not None for passage in indexed.rings[ring]}
    return any(indexed.until(other) == float("inf") for other in lives)


def _check_lost(history: History, messages: dict[int, Sent], reads: dict[int, list[Read]]) -> None:
    ends = held(history, "msg", "end")
    if not ends:
        return
    calls = [call for program in programs(history, "msg") for call in program.calls.values()]
    dropped = {call.about[0] for call in calls if call.request == "msg.unlink"}
    dropped |= {call.about[1] for call in calls if call.request == "msg.open" and not call.about[2]}
    stay = {queue.name for queue in ends[0].content.queues.values() if queue.persistent and queue.linked}
    waiting = {number for queue in ends[0].content.queues.values() for number in queue.messages}
    excused = gone_with_readers(history)
    for number, one in messages.items():
        if not one.call.done or one.call.request != "msg.send" or not _has_to_stay(history, one):
            continue
        if one.destination not in stay or one.destination in dropped or number in reads:
            continue
        if serial(history, number) not in waiting:
            if excused:
                excused -= 1
                continue
            what = (
                f"the message that {one.program} sent to {one.destination!r} at {one.call.until:.6f} is lost"
            )
            raise Violation(PROPERTY, what, (one.call.called,))
