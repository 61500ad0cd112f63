"""All nodes of a ring know and decide the same: else two of them would give the same work to others."""

from __future__ import annotations

from aisexec.sim.checkers.calls import held
from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import Held, History, Violation
from aisexec.totem.types import RingId

PROPERTY = "failover agreement"


def check(history: History) -> None:
    """When they have come in step, which is at the same place in the order of messages; and in the end."""
    if history.corrupted:
        return
    moments = ("in step", "rest") if history.settled_at is not None else ("in step",)
    first: dict[tuple[RingId, str, int], Held] = {}
    for record in held(history, "amf", *moments):
        if not record.content.digest:
            continue
        other = first.setdefault((record.ring, record.moment, record.content.digest), record)
        if record.content.present == other.content.present and record.content.facts != other.content.facts:
            differ = set(record.content.facts) ^ set(other.content.facts)
            raise Violation(
                PROPERTY,
                f"{name(record.life)} and {name(other.life)} differ in {record.ring} ({record.moment}) in"
                f" {sorted(differ)[:4] or 'the order of what they know'}",
                (other, record),
            )
