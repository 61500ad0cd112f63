"""Publishes the position at which the local replica has ended as a primary."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.messages import RestoreAttribute
from aisexec.services.failover.amf.replica.own_attribute import OwnAttribute
from aisexec.services.failover.amf.table.last_position import last_position_key, last_position_text


class OwnLastPosition(OwnAttribute):
    """runner/replica_receipt.py sets the attribute, and the node's next promotion deletes it."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env, lambda group, nodeid: last_position_key(env.host.table, group, nodeid))

    def publish(self, position: str, receivers: Iterable[int] | None) -> None:
        """Record the position of the record's primary. `receivers` is None if that still accepts writes."""
        table = self._env.host.table
        record = table.replica_record(table.cluster.groups[self._env.unit.group])
        text = last_position_text(record, position, receivers)
        if not self._env.host.is_for_removed_units:
            self.set(text)
            return
        # The data outlasts the unit. This is sent only once, because a renamed unit owns the attribute next.
        self._version = self.next_version()
        message = RestoreAttribute(*self._key, text, self._version)
        self._env.host.reports.post(self, lambda: message)

    def withdraw(self) -> None:
        """Delete the position, because the replica is about to accept writes again."""
        if self.value is not None:
            self.set(None)
