"""Decides which replicas are stale while the local primary runs, but its queries fail.

A crash also fails the queries and cuts the links. So the verdict needs a check of the primary that has
passed after a replica's limit had expired.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.positions import follows, primary_of, reported
from aisexec.services.failover.amf.table.state import Table


class SilentPrimary:
    """Watches the current replicas of one local unit."""

    def __init__(self, unit: LocalUnit) -> None:
        self._unit = unit
        self.suspects: dict[int, float] = {}
        """The nodes whose own reports show that they do not follow the silent primary, and since when."""

    def update(self, table: Table, group: Group, now: float) -> None:
        """Take in the latest reports."""
        unit = self._unit
        before, self.suspects = self.suspects, {}
        is_primary = unit.is_own_primary and primary_of(table, group) is unit.config
        if not is_primary or unit.position.state is not None:
            return
        others = table.replica_record(group).current - {unit.config.nodeid}
        for other in (table.cluster.units[number] for number in group.units):
            if other.nodeid not in others or reported(table, other) is None:
                continue
            if not follows(table, other) or table.positions[other.number].is_behind:
                self.suspects[other.nodeid] = before.get(other.nodeid, now)

    def fallen_behind(self, limit: float) -> set[int]:
        """Return the nodes that have not followed for `limit` seconds, after which the primary still ran."""
        replica = self._unit.replica
        ran_at = None if replica is None else self._unit.checks.passed_at.get(replica.name)
        if ran_at is None:
            return set()
        return {nodeid for nodeid, since in self.suspects.items() if since + limit <= ran_at}
