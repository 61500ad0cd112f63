"""Check that no client learns of a new membership before all services on its node are synchronised.

A client that reacts to the notification then sees the state after the change in every service. A loss of
quorum must not wait, so it is exempt, and so are the older quorum events that are delivered with it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import (
    History,
    Incarnation,
    Notified,
    ProgramView,
    Regular,
    Synchronised,
    Violation,
)

PROPERTY = "one moment"

RINGS: Final[Mapping[str, Callable[[tuple[Any, ...]], int]]] = {
    "configuration": lambda content: int(content[1].seq),
    "quorum": lambda content: int(content[1]),
    "view": lambda content: int(content[0]),
}
"""For each kind of event, a function that extracts the ring sequence number."""


def check(history: History) -> None:
    """Check every membership event. A CPG view counts as one if processes of new nodes have joined.

    Events that were queued in a ring that broke before it was synchronised are delivered in the next ring.
    """
    if history.corrupted:
        return
    met: dict[Incarnation, frozenset[int]] = {}
    reached: dict[Incarnation, tuple[int, frozenset[int]]] = {}
    losses = {
        (record.at, record.incarnation, record.pid)
        for record in history.records
        if isinstance(record, Notified) and record.event == "quorum" and not record.content[0]
    }
    for record in history.records:
        if isinstance(record, Regular):
            met[record.incarnation] = met.get(record.incarnation, frozenset()) | set(record.members)
        elif isinstance(record, Synchronised):
            reached[record.incarnation] = record.ring.seq, met[record.incarnation]
        elif isinstance(record, Notified) and record.event in RINGS:
            if record.event == "quorum" and (record.at, record.incarnation, record.pid) in losses:
                continue
            ring_seq = RINGS[record.event](record.content)
            if ring_seq > reached.get(record.incarnation, (0,))[0]:
                raise _early(record, f"{record.event} of ring {ring_seq:x}")
        elif isinstance(record, ProgramView):
            new = {nodeid for nodeid, _, _ in record.joined} - reached.get(
                record.incarnation, (0, frozenset())
            )[1]
            if new:
                raise _early(record, f"processes of nodes {sorted(new)}")


def _early(record: Notified | ProgramView, what: str) -> Violation:
    return Violation(
        PROPERTY,
        f"program {record.pid} of {name(record.incarnation)} learns of {what} at {record.at:.6f}, before the"
        " services are synchronised",
        (record,),
    )
