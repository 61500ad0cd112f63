"""Check agreed delivery: each configuration has one total order without gaps (EVS, specification 6).

In a regular configuration, each member's deliveries are a prefix of the longest member's. In the following
transitional configuration the order is the same, and only messages from non-members may be missing.
"""

from __future__ import annotations

from collections import Counter

from aisexec.sim.checkers.index import Index, Message, Tenure, index, name, sequences, show, when
from aisexec.sim.cluster.history import History, Incarnation, Violation

PROPERTY = "agreed order"


def check(history: History) -> None:
    if history.corrupted:
        return
    indexed = index(history)
    for passages in indexed.rings.values():
        if len(passages) > 1:
            _check_prefix(history, passages)
            _check_order(history, passages)
    _check_holes(history, indexed)


def _check_prefix(history: History, passages: list[Tenure]) -> None:
    longest = max(passages, key=lambda passage: len(passage.regular))
    for passage in passages:
        mine = passage.regular
        if mine != longest.regular[: len(mine)]:
            at = next(i for i, (x, y) in enumerate(zip(mine, longest.regular, strict=False)) if x != y)
            (one, record), (two, other) = when(passage, at), when(longest, at)
            raise Violation(
                PROPERTY,
                f"in ring {passage.ring} message {at + 1} is {show(history, mine[at])} at"
                f" {name(passage.life)}{one} and {show(history, longest.regular[at])} at"
                f" {name(longest.life)}{two}",
                (*record, *other),
            )


def _check_order(history: History, passages: list[Tenure]) -> None:
    different = {tuple(passage.delivered): passage for passage in passages}
    sequences = list(different)
    for number, one in enumerate(sequences):
        for two in sequences[number + 1 :]:
            _compare(history, different[one], different[two], _once(one), _once(two))


def _once(sequence: tuple[Message, ...]) -> list[Message]:
    """Return the messages whose bytes occur only once; duplicates cannot be told apart."""
    counts = Counter(sequence)
    return [message for message in sequence if counts[message] == 1]


def _compare(
    history: History, one: Tenure, two: Tenure, left: list[Message], right: list[Message]
) -> None:
    place = {message: i for i, message in enumerate(right)}
    last, last_message = -1, None
    for message in left:
        at = place.get(message)
        if at is None:
            continue
        if at < last:
            assert last_message is not None
            raise Violation(
                PROPERTY,
                f"in ring {one.ring} {name(one.life)} delivers {show(history, last_message)} before"
                f" {show(history, message)}, {name(two.life)} in the opposite order",
                tuple(
                    record
                    for passage in (one, two)
                    for record in passage.records
                    if (record.sender, record.message) in (message, last_message)
                ),
            )
        last, last_message = at, message


def _check_holes(history: History, indexed: Index) -> None:
    """Check that each sender's messages are delivered in FIFO order, without gaps, within a configuration."""
    place: dict[int, tuple[Incarnation, int, int]] = {}
    for life, passages in indexed.passages.items():
        for number, sequence in enumerate(sequences(passages)):
            unique = (sent.message for sent in sequence if sent.message in indexed.unique)
            place |= {message: (life, number, at) for at, message in enumerate(unique)}
    for passages in indexed.passages.values():
        for passage in passages:
            _check_senders(history, indexed, passage, place)


def _check_senders(
    history: History, indexed: Index, passage: Tenure, place: dict[int, tuple[Incarnation, int, int]]
) -> None:
    announced = passage.transitional
    survivors = () if announced is None else announced.members
    last: dict[tuple[Incarnation, int], int] = {}
    for number, (sender, message) in enumerate(passage.delivered):
        known = place.get(message)
        if known is None:
            continue
        life, sequence, at = known
        before = last.get((life, sequence))
        if before is not None:
            gap_is_wrong = number < len(passage.regular) or sender in survivors
            if at <= before or (gap_is_wrong and at != before + 1):
                _, record = when(passage, number)
                raise Violation(
                    PROPERTY,
                    f"{name(passage.life)} delivers {show(history, (sender, message))} in ring"
                    f" {passage.ring} at {passage.records[number].at:.6f}; it is message {at + 1} that"
                    f" {name(life)} sent, and the last one delivered was number {before + 1}",
                    (indexed.unique[message], *record),
                )
        last[life, sequence] = at
