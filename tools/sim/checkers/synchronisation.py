"""Check that all members finish synchronisation at the same position in a ring's total order.

A member finishes when it has delivered all members' synchronisation messages, so all finish after the same
message.

No node may submit a message between the transitional and the regular configuration. It would be delivered in
the new ring before synchronisation, and ahead of the same node's earlier messages.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import Tenure, index, name
from aisexec_tools.sim.cluster.history import (
    History,
    Incarnation,
    Regular,
    Submitted,
    Transitional,
    Violation,
)

PROPERTY = "synchronisation"


def check(history: History) -> None:
    if history.corrupted:
        return
    indexed = index(history)
    for record in indexed.misplaced:
        raise Violation(
            PROPERTY,
            f"{name(record.incarnation)} finishes syncing ring {record.ring} at {record.at:.6f}, which is"
            " not its"
            " ring or was already synchronised",
            (record,),
        )
    _check_between_rings(history)
    for tenures in indexed.rings.values():
        done = [tenure for tenure in tenures if tenure.synchronised_at is not None]
        for tenure in tenures if done else ():
            _compare(done[0], tenure)


def _check_between_rings(history: History) -> None:
    between: dict[Incarnation, Transitional] = {}
    for record in history.records:
        if isinstance(record, Transitional):
            between[record.incarnation] = record
        elif isinstance(record, Regular):
            between.pop(record.incarnation, None)
        elif isinstance(record, Submitted) and record.incarnation in between:
            what = f"{name(record.incarnation)} sends a message between two rings at {record.at:.6f}"
            raise Violation(PROPERTY, what, (between[record.incarnation], record))


def _compare(first: Tenure, tenure: Tenure) -> None:
    place = first.synchronised_place
    if tenure.synchronised_at is not None:
        if tenure.synchronised_place != place:
            raise _wrong(first, tenure, f"at {tenure.synchronised_at:.6f} after message"
                         f" {tenure.synchronised_place}")  # fmt: skip
    elif len(tenure.regular) >= place:
        raise _wrong(first, tenure, f"not yet after {len(tenure.regular)} messages")


def _wrong(first: Tenure, tenure: Tenure, instead: str) -> Violation:
    records = (*first.records[: first.synchronised_place][-1:], *tenure.records[-1:])
    return Violation(
        PROPERTY,
        f"in ring {first.ring} {name(first.incarnation)} finishes sync at {first.synchronised_at:.6f} after"
        " message"
        f" {first.synchronised_place}, {name(tenure.incarnation)} {instead}",
        records,
    )
