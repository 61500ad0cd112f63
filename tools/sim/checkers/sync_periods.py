"""Pairs a node's snapshots of a service on entering and leaving a ring with the calls in between."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.checkers.index import Ring, index
from aisexec_tools.sim.cluster.history import Answered, History, Incarnation, Snapshot

Done = tuple[ClientHistory, Call]


@dataclass(slots=True)
class SyncPeriod:
    """One incarnation's time in one ring, starting when the services were synchronised."""

    incarnation: Incarnation
    ring: Ring | None
    begin: Snapshot
    end: Snapshot | None = None
    """The snapshot on leaving the ring, or None if the node went down in it."""
    answered: list[Done] = field(default_factory=list)
    """The calls that returned between the two snapshots, in order."""


def sync_periods(history: History, service: str) -> list[SyncPeriod]:
    """Return the synchronised periods of all incarnations."""
    answers = {
        id(call.answer): (program, call)
        for program in programs(history, service)
        for call in program.calls.values()
    }
    rings = {
        (incarnation, tenure.ring.id): tenure.ring
        for incarnation, tenures in index(history).tenures.items()
        for tenure in tenures
        if tenure.ring is not None
    }
    found: list[SyncPeriod] = []
    present: dict[Incarnation, SyncPeriod] = {}
    for record in index(history).for_services:
        if isinstance(record, Answered):
            if record.incarnation in present and id(record) in answers:
                present[record.incarnation].answered.append(answers[id(record)])
        elif isinstance(record, Snapshot) and record.service == service:
            if record.moment == "in step":
                period = SyncPeriod(record.incarnation, rings.get((record.incarnation, record.ring)), record)
                present[record.incarnation] = period
                found.append(period)
            elif record.incarnation in present and record.moment in ("leaving", "end"):
                present.pop(record.incarnation).end = record
    return found


def concurrent_snapshots(history: History, service: str) -> Iterator[list[Snapshot]]:
    """Yield groups of snapshots that different nodes took at the same position in the total order."""
    by_ring: dict[tuple[Ring | None, str], list[Snapshot]] = {}
    latest: dict[Incarnation, Ring | None] = {}
    for period in sync_periods(history, service):
        latest[period.incarnation] = period.ring
        by_ring.setdefault((period.ring, "in step"), []).append(period.begin)
    for record in index(history).for_services:
        if isinstance(record, Snapshot) and record.service == service and record.moment in ("end", "rest"):
            by_ring.setdefault((latest.get(record.incarnation), record.moment), []).append(record)
    yield from by_ring.values()
