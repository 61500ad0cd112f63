"""Checks that all nodes of a ring hold the same table. Otherwise they could assign one service twice."""

from __future__ import annotations

from aisexec.sim.checkers.calls import held
from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import Held, History, Violation
from aisexec.totem.types import RingId

PROPERTY = "failover agreement"


def check(history: History) -> None:
    """Compare the tables at the end of each synchronisation and at the end of the run."""
    if history.corrupted:
        return
    moments = ("in step", "rest") if history.settled_at is not None else ("in step",)
    first: dict[tuple[RingId, str, int], Held] = {}
    for record in held(history, "amf", *moments):
        if not record.content.digest:
            continue
        other = first.setdefault((record.ring, record.moment, record.content.digest), record)
        if (
            record.content.present == other.content.present
            and record.content.entries != other.content.entries
        ):
            differ = set(record.content.entries) ^ set(other.content.entries)
            raise Violation(
                PROPERTY,
                f"{name(record.life)} and {name(other.life)} differ in {record.ring} ({record.moment}) in"
                f" {sorted(differ)[:4] or 'the order of their entries'}",
                (other, record),
            )
