"""Checks that all nodes of a ring hold the same table. Otherwise they could assign one service twice."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import ring_of, snapshots_of
from aisexec_tools.sim.checkers.index import Ring, name
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation

PROPERTY = "failover agreement"


def check(history: History) -> None:
    """Compare the tables at the end of each synchronisation and at the end of the run."""
    if history.corrupted:
        return
    moments = ("in step", "rest") if history.settled_at is not None else ("in step",)
    first: dict[tuple[Ring, str, int], Snapshot] = {}
    for record in snapshots_of(history, "amf", *moments):
        if record.content.differences:
            raise Violation(PROPERTY, f"{name(record.incarnation)} has found that tables differ", (record,))
        if not record.content.digest:
            continue
        other = first.setdefault((ring_of(history, record), record.moment, record.content.digest), record)
        if (
            record.content.present == other.content.present
            and record.content.entries != other.content.entries
        ):
            differ = set(record.content.entries) ^ set(other.content.entries)
            raise Violation(
                PROPERTY,
                f"{name(record.incarnation)} and {name(other.incarnation)} differ in {record.ring}"
                f" ({record.moment}) in"
                f" {sorted(differ)[:4] or 'the order of their entries'}",
                (other, record),
            )
