"""Check agreed delivery: each configuration has one total order without gaps (EVS, specification 6).

In a regular configuration, each member's deliveries are a prefix of the longest member's. In the following
transitional configuration the order is the same, and only messages from non-members may be missing.
"""

from __future__ import annotations

from collections import Counter

from aisexec_tools.sim.checkers.index import Index, Message, Tenure, index, name, sequences, show, when
from aisexec_tools.sim.cluster.history import History, Incarnation, Violation

PROPERTY = "agreed order"


def check(history: History) -> None:
    if history.corrupted:
        return
    indexed = index(history)
    for tenures in indexed.rings.values():
        if len(tenures) > 1:
            _check_prefix(history, tenures)
            _check_order(history, tenures)
    _check_holes(history, indexed)


def _check_prefix(history: History, tenures: list[Tenure]) -> None:
    longest = max(tenures, key=lambda tenure: len(tenure.regular))
    for tenure in tenures:
        mine = tenure.regular
        if mine != longest.regular[: len(mine)]:
            at = next(i for i, (x, y) in enumerate(zip(mine, longest.regular, strict=False)) if x != y)
            (one, record), (two, other) = when(tenure, at), when(longest, at)
            raise Violation(
                PROPERTY,
                f"in ring {tenure.ring} message {at + 1} is {show(history, mine[at])} at"
                f" {name(tenure.incarnation)}{one} and {show(history, longest.regular[at])} at"
                f" {name(longest.incarnation)}{two}",
                (*record, *other),
            )


def _check_order(history: History, tenures: list[Tenure]) -> None:
    different = {tuple(tenure.delivered): tenure for tenure in tenures}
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
                f"in ring {one.ring} {name(one.incarnation)} delivers {show(history, last_message)} before"
                f" {show(history, message)}, {name(two.incarnation)} in the opposite order",
                tuple(
                    record
                    for tenure in (one, two)
                    for record in tenure.records
                    if (record.sender, record.message) in (message, last_message)
                ),
            )
        last, last_message = at, message


def _check_holes(history: History, indexed: Index) -> None:
    """Check that each sender's messages are delivered in FIFO order, without gaps, within a configuration."""
    place: dict[int, tuple[Incarnation, int, int]] = {}
    for incarnation, tenures in indexed.tenures.items():
        for number, sequence in enumerate(sequences(tenures)):
            unique = (sent.message for sent in sequence if sent.message in indexed.unique)
            place |= {message: (incarnation, number, at) for at, message in enumerate(unique)}
    for tenures in indexed.tenures.values():
        for tenure in tenures:
            _check_senders(history, indexed, tenure, place)


def _check_senders(
    history: History, indexed: Index, tenure: Tenure, place: dict[int, tuple[Incarnation, int, int]]
) -> None:
    announced = tenure.transitional
    survivors = () if announced is None else announced.members
    last: dict[tuple[Incarnation, int], int] = {}
    for number, (sender, message) in enumerate(tenure.delivered):
        known = place.get(message)
        if known is None:
            continue
        incarnation, sequence, at = known
        before = last.get((incarnation, sequence))
        if before is not None:
            gap_is_wrong = number < len(tenure.regular) or sender in survivors
            if at <= before or (gap_is_wrong and at != before + 1):
                _, record = when(tenure, number)
                raise Violation(
                    PROPERTY,
                    f"{name(tenure.incarnation)} delivers {show(history, (sender, message))} in ring"
                    f" {tenure.ring} at {tenure.records[number].at:.6f}; it is message {at + 1} that"
                    f" {name(incarnation)} sent, and the last one delivered was number {before + 1}",
                    (indexed.unique[message], *record),
                )
        last[incarnation, sequence] = at
