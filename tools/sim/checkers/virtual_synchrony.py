"""Check virtual synchrony (EVS, specification 4: failure atomicity).

Two nodes that move together from one regular configuration to the next deliver the same messages in the
regular configuration, and the same messages in the following transitional one.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import Message, Ring, Tenure, index, name, show
from aisexec_tools.sim.cluster.history import History, Record, Violation

PROPERTY = "virtual synchrony"


def check(history: History) -> None:
    if history.corrupted:
        return
    for tenures in index(history).rings.values():
        by_follower: dict[Ring, Tenure] = {}
        for tenure in tenures:
            if tenure.next_ring is None:
                continue
            other = by_follower.setdefault(tenure.next_ring, tenure)
            if other is not tenure:
                _same(history, other, tenure)
    _check_last(history)


def _check_last(history: History) -> None:
    """Check that the nodes of a settled cluster delivered the same messages in their last ring."""
    if history.settled_at is None:
        return
    indexed = index(history)
    first: dict[Ring, Tenure] = {}
    for incarnation, tenures in indexed.tenures.items():
        tenure = tenures[-1]
        if incarnation not in indexed.ended and tenure.ring is not None:
            _same(history, first.setdefault(tenure.ring, tenure), tenure)


def _same(history: History, one: Tenure, two: Tenure) -> None:
    if one.regular != two.regular:
        raise _difference(history, one, two, one.regular, two.regular, 0, "")
    if one.after != two.after:
        where = "the transitional configuration of "
        raise _difference(history, one, two, one.after, two.after, len(one.regular), where)


def _difference(
    history: History,
    one: Tenure,
    two: Tenure,
    left: list[Message],
    right: list[Message],
    offset: int,
    where: str,
) -> Violation:
    at = next(
        (i for i, (x, y) in enumerate(zip(left, right, strict=False)) if x != y),
        min(len(left), len(right)),
    )
    seen: list[str] = []
    evidence: list[Record] = []
    for tenure, side in ((one, left), (two, right)):
        if at < len(side):
            record = tenure.records[offset + at]
            evidence.append(record)
            seen.append(f"{show(history, side[at])} at {record.at:.6f}")
        else:
            seen.append("nothing more")
    together = f" go to ring {one.next_ring} together, and" if one.next_ring is not None else ""
    return Violation(
        PROPERTY,
        f"{name(one.incarnation)} and {name(two.incarnation)}{together} differ in {where}ring {one.ring}:"
        f" message {at + 1} of {len(left)} and of {len(right)} is {seen[0]}, and {seen[1]}",
        (*evidence, *(p.transitional for p in (one, two) if p.transitional is not None)),
    )
