"""Check causal delivery (EVS, specification 5).

If a node sends B after delivering A, every node that delivers both delivers A first. Only the last delivery
before each send is checked, because the earlier ones are already ordered.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import index, name, show
from aisexec_tools.sim.cluster.history import Delivered, History, Incarnation, Submitted, Violation

PROPERTY = "causal order"


def check(history: History) -> None:
    """Check the messages whose bytes are unique in the run."""
    if history.corrupted:
        return
    indexed = index(history)
    unique = indexed.unique
    cause: dict[int, int] = {}
    last: dict[Incarnation, int] = {}
    for record in history.records:
        if isinstance(record, Delivered):
            if record.message in unique:
                last[record.incarnation] = record.message
        elif isinstance(record, Submitted) and record.incarnation in last:
            if unique.get(record.message) is not record:
                continue  # also if another node has submitted the same bytes, and then cancelled them
            cause[record.message] = last[record.incarnation]
    for incarnation, tenures in indexed.tenures.items():
        place: dict[int, int] = {}
        for tenure in tenures:
            for _, message in tenure.delivered:
                if message in unique:
                    place[message] = len(place)
        for message, at in place.items():
            before = cause.get(message)
            if before is not None and place.get(before, -1) > at:
                sender, other = unique[message].incarnation[0], unique[before].incarnation[0]
                raise Violation(
                    PROPERTY,
                    f"{name(incarnation)} delivers {show(history, (sender, message))} before"
                    f" {show(history, (other, before))}, which its sender had delivered before sending at"
                    f" {unique[message].at:.6f}",
                    tuple(r for p in tenures for r in p.records if r.message in (message, before)),
                )
