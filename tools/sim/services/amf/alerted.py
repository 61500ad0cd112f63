"""Checks that each alert is sent once, unless its sender is cut off or dies, and that none is lost then."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from aisexec.services.failover.alerts.limits import TICK
from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.cluster.history import (
    Delivered,
    History,
    Incarnation,
    Notified,
    Record,
    Regular,
    Submitted,
    Synchronised,
    Transitional,
    Violation,
)
from aisexec_tools.sim.cluster.notifier import BEGINS, ENDS, NOTIFYING

PROPERTY = "alerts once"

SHARING: Final = TICK + 0.2
"""The seconds of a synchronised ring within which a node submits what it knows about alerts."""

REPEATING: Final = 2.5
"""The seconds within which a node repeats an alert that its guard has lost."""


class _Attempt(NamedTuple):
    began: Notified
    ring: Regular
    was_idle: bool
    """True if the destination's queue has been empty in this ring, so that the event was queued in it."""


def check(history: History) -> None:
    """Compare the attempts to deliver each event to each destination."""
    attempts, ends = _attempts(history)
    if history.corrupted or not attempts:
        return
    lives = history.incarnations()
    starts = sorted(one.began.at for some in attempts.values() for one in some)
    for key, some in attempts.items():
        for place, later in enumerate(some):
            for earlier in some[:place]:
                _check_repeat(history, lives, earlier, later, ends.get((key, earlier.began.incarnation)))
        if not any((key, one.began.incarnation) in ends for one in some):
            _check_loss(history, lives, some[-1].began, starts)


Key = tuple[str, str]
"""The component of a destination, and the id of an event."""


def _attempts(history: History) -> tuple[dict[Key, list[_Attempt]], dict[tuple[Key, Incarnation], float]]:
    attempts: dict[Key, list[_Attempt]] = defaultdict(list)
    ends: dict[tuple[Key, Incarnation], float] = {}
    rings: dict[Incarnation, Regular] = {}
    free_at: dict[tuple[str, Incarnation], float] = {}
    idle_in: dict[tuple[str, Incarnation], Regular] = {}
    for record in history.records:
        if isinstance(record, Regular):
            rings[record.incarnation] = record
        elif isinstance(record, Notified) and record.event in (BEGINS, ENDS):
            if not record.content[0].startswith("alert="):
                continue
            key, queue = record.content[:2], (record.content[0], record.incarnation)
            if record.event == ENDS:
                free_at[queue] = ends.setdefault((key, record.incarnation), record.at)
                continue
            ring = rings[record.incarnation]
            is_repeat = any(one.began.incarnation == record.incarnation for one in attempts[key])
            if record.at > free_at.pop(queue, -1.0) + 0.01 and not is_repeat:
                idle_in[queue] = ring
            attempts[key].append(_Attempt(record, ring, idle_in.get(queue) is ring))
    return attempts, ends


def _check_repeat(
    history: History,
    lives: Mapping[Incarnation, Sequence[Record]],
    earlier: _Attempt,
    later: _Attempt,
    ended_at: float | None,
) -> None:
    first, second = earlier.began, later.began
    if first.incarnation == second.incarnation:
        is_wrong = ended_at is not None and ended_at <= second.at
    elif earlier.ring.ring == later.ring.ring and earlier.was_idle and later.was_idle:
        is_wrong = True
    else:
        heard_at = ended_at and _heard_at(history, lives, first.incarnation, second.incarnation, ended_at)
        is_wrong = heard_at is not None and heard_at < second.at
    if is_wrong:
        senders = f"node {first.incarnation[0]} and again by node {second.incarnation[0]}"
        raise Violation(PROPERTY, f"{first.content[-1]!r} was sent by {senders}", (first, second))


def _check_loss(
    history: History, lives: Mapping[Incarnation, Sequence[Record]], began: Notified, starts: Sequence[float]
) -> None:
    """Check an event that no attempt has delivered. It may still be queued until all nodes have been idle."""
    if history.settled_at is None or began.at > history.settled_at:
        return
    calm_from = max(history.settled_at + 2 * SHARING, history.healed_at + REPEATING)
    for end in snapshots_of(history, "amf", "rest"):
        times = [calm_from, *(at for at in starts if calm_from < at < end.at), end.at]
        has_been_idle = any(later - earlier > NOTIFYING + SHARING / 2 for earlier, later in pairwise(times))
        heard_at = _heard_at(history, lives, began.incarnation, end.incarnation, began.at)
        if has_been_idle and heard_at is not None and end.content.may_assign:
            text = f"{began.content[-1]!r} was never delivered, although node {end.incarnation[0]} knew of it"
            raise Violation(PROPERTY, text, (began,))


def _heard_at(
    history: History,
    lives: Mapping[Incarnation, Sequence[Record]],
    sender: Incarnation,
    receiver: Incarnation,
    at: float,
) -> float | None:
    """Return when the receiver had certainly got what the sender knew at a time, or None if it never had.

    That is when it delivered a message that the sender submitted after it had had the time to share.
    """
    since, later_messages, earlier_messages = None, set[int](), set[int]()
    for record in lives[sender]:
        if isinstance(record, Synchronised):
            since = record.at + SHARING
        elif isinstance(record, Regular | Transitional):
            since = None
        elif isinstance(record, Submitted):
            is_later = since is not None and record.at > max(since, at + 0.1)
            is_paused = any(begin <= record.at <= end + SHARING for begin, end, _ in history.pauses)
            (later_messages if is_later and not is_paused else earlier_messages).add(record.message)
    later_messages -= earlier_messages
    deliveries = (one for one in lives[receiver] if isinstance(one, Delivered) and one.sender == sender[0])
    return next((one.at for one in deliveries if one.message in later_messages), None)
