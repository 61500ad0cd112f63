"""Check that all members finish synchronisation at the same position in a ring's total order.

A member finishes when it has delivered all members' synchronisation messages, so all finish after the same
message.

No node may submit a message between the transitional and the regular configuration. It would be delivered in
the new ring before synchronisation, and ahead of the same node's earlier messages.
"""

from __future__ import annotations

from aisexec.sim.checkers.index import Tenure, index, name
from aisexec.sim.cluster.history import History, Incarnation, Regular, Submitted, Transitional, Violation

PROPERTY = "synchronisation"


def check(history: History) -> None:
    if history.corrupted:
        return
    indexed = index(history)
    for record in indexed.misplaced:
        raise Violation(
            PROPERTY,
            f"{name(record.life)} finishes syncing ring {record.ring} at {record.at:.6f}, which is not its"
            " ring or was already synchronised",
            (record,),
        )
    _check_between_rings(history)
    for passages in indexed.rings.values():
        done = [passage for passage in passages if passage.synchronised_at is not None]
        for passage in passages if done else ():
            _compare(done[0], passage)


def _check_between_rings(history: History) -> None:
    between: dict[Incarnation, Transitional] = {}
    for record in history.records:
        if isinstance(record, Transitional):
            between[record.life] = record
        elif isinstance(record, Regular):
            between.pop(record.life, None)
        elif isinstance(record, Submitted) and record.life in between:
            what = f"{name(record.life)} sends a message between two rings at {record.at:.6f}"
            raise Violation(PROPERTY, what, (between[record.life], record))


def _compare(first: Tenure, passage: Tenure) -> None:
    place = first.synchronised_place
    if passage.synchronised_at is not None:
        if passage.synchronised_place != place:
            raise _wrong(first, passage, f"at {passage.synchronised_at:.6f} after message"
                         f" {passage.synchronised_place}")  # fmt: skip
    elif len(passage.regular) >= place:
        raise _wrong(first, passage, f"not yet after {len(passage.regular)} messages")


def _wrong(first: Tenure, passage: Tenure, instead: str) -> Violation:
    records = (*first.records[: first.synchronised_place][-1:], *passage.records[-1:])
    return Violation(
        PROPERTY,
        f"in ring {first.ring} {name(first.life)} finishes sync at {first.synchronised_at:.6f} after message"
        f" {first.synchronised_place}, {name(passage.life)} {instead}",
        records,
    )
