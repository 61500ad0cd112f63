"""Publishes the position at which the local replica has ended as a primary."""

from __future__ import annotations

from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.replica.own_attribute import OwnAttribute
from aisexec.services.failover.amf.table.last_position import last_position_key, last_position_text


class OwnLastPosition(OwnAttribute):
    """runner/replica_receipt.py sets the attribute, and the node's next promotion deletes it."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env, lambda group, nodeid: last_position_key(env.host.table, group, nodeid))

    def publish(self, position: str) -> None:
        """Record the position of the record's primary, which accepts no more writes."""
        table = self._env.host.table
        record = table.replica_record(table.cluster.groups[self._env.unit.group])
        self.set(last_position_text(record, position))

    def withdraw(self) -> None:
        """Delete the position, because the replica is about to accept writes again."""
        if self.value is not None:
            self.set(None)
