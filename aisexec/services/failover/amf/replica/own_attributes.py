"""Publishes what a node knows about its replica, so that the knowledge outlasts a restart of the daemon.

That is the replica's view, its last position as a primary, and the notifications that are pending once its
primary has ended. The pending ones do not depend on the view, because a notification that has failed may have
connected the replica all the same.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Set
from functools import lru_cache
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.messages import RestoreAttribute
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.last_position import last_position_key, last_position_text
from aisexec.services.failover.amf.table.promotions import (
    VIEW_CACHE_SIZE,
    Promotion,
    ReplicaView,
    parse_view,
    view_key,
)

PENDING_PREFIX: Final = "aisexec-owed-"

END_OF_PRIMARY: Final = ("demote", "stop")
"""The operations that end a primary, in their order."""

Pending = Mapping[int, tuple[str, ...]]
"""For each node beside whose primary a replica has run, the operations still to be notified."""


class OwnAttribute:
    """A persistent cluster attribute that only one unit's node writes.

    Until this daemon has set a value, that of an earlier daemon counts.
    """

    def __init__(self, env: UnitEnvironment, key_of: Callable[[Group, int], AttributeKey]) -> None:
        self._env = env
        self._key_of = key_of
        self._value: str | None = None
        self.is_inherited = True
        """True until this daemon has set the value."""
        self._version = 0
        """The time of the attribute's latest write."""

    @property
    def value(self) -> str | None:
        """The latest value, which the table may not show yet."""
        return self._env.host.table.attributes.value(self._key) if self.is_inherited else self._value

    def next_version(self) -> int:
        """Return a time that no write of the attribute has had."""
        host = self._env.host
        known = host.table.attributes.get(self._key)
        return max(host.context.wall_time, self._version + 1, known.time + 1 if known else 0)

    def set(self, value: str | None) -> None:
        """Change the attribute, or delete it if `value` is None."""
        if self._env.host.is_for_removed_units or (value == self._value and not self.is_inherited):
            return
        self._value = value
        self.is_inherited = False
        self._version = self.next_version()
        # The value must precede the notifications and confirmations that follow from the same action.
        self._env.host.reports.state(self, self._report, at_once=True)

    def close(self) -> None:
        """Stop publishing, because a reload has removed the unit."""
        self._env.host.reports.forget(self)

    @property
    def _key(self) -> AttributeKey:
        unit = self._env.unit
        return self._key_of(self._env.host.table.cluster.groups[unit.group], unit.nodeid)

    def _report(self) -> RestoreAttribute | None:
        attributes = self._env.host.table.attributes
        key = self._key
        if attributes.value(key) == self._value or not attributes.has_room(key):
            return None
        if key in attributes and attributes[key].time >= self._version:
            # A merge has brought a value from before a step of the clock.
            self._version = self.next_version()
        return RestoreAttribute(*key, self._value, self._version)


class OwnView(OwnAttribute):
    """The agent's actions change the view."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env, view_key)

    @property
    def current(self) -> ReplicaView | None:
        """The view, or None if the agent gets no notifications or no daemon has recorded any."""
        return parse_view(self.value)

    @property
    def notified(self) -> frozenset[Promotion]:
        """The promotions that the replica was notified of."""
        return (self.current or ReplicaView()).notified

    def clear(self, *, is_notified: bool) -> None:
        """Record that the replica is no primary and knows of none."""
        self.set(ReplicaView().text if is_notified else None)

    def on_promoted(self) -> None:
        """Record a successful promote action."""
        self.set(ReplicaView(promoted=self.next_version()).text)

    def on_notified(self, named: Set[Promotion]) -> None:
        """Record that a successful start or notification has named these promotions."""
        nodes = {promotion.nodeid for promotion in named}
        others = frozenset(promotion for promotion in self.notified if promotion.nodeid not in nodes)
        self.set(ReplicaView(notified=others | named).text)

    def forget(self, nodeid: int) -> None:
        """Record that the replica has to be notified of that node's promotion again."""
        others = frozenset(promotion for promotion in self.notified if promotion.nodeid != nodeid)
        if others != self.notified:
            self.set(ReplicaView(notified=others).text)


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


class PendingNotifications(OwnAttribute):
    """Only the replica's own node reads the attribute. runner/replica_notifications.py maintains it."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env, _pending_key)

    @property
    def current(self) -> Pending:
        """The pending notifications."""
        return _parse_pending(self.value)

    def replace(self, pending: Pending) -> None:
        """Record the pending notifications."""
        remaining = {nodeid: operations for nodeid, operations in pending.items() if operations}
        if remaining != self.current:
            self.set(json.dumps(sorted(remaining.items())) if remaining else None)

    def discard(self, nodeid: int, operation: str) -> None:
        """Record that the replica needs no further notification of a node's operation."""
        left = tuple(other for other in self.current.get(nodeid, ()) if other != operation)
        self.replace({**self.current, nodeid: left})


def _pending_key(group: Group, nodeid: int) -> AttributeKey:
    return AttributeKey(0, f"{PENDING_PREFIX}{nodeid}-{group.label}", persistent=True)


@lru_cache(maxsize=VIEW_CACHE_SIZE)
def _parse_pending(value: str | None) -> Pending:
    try:
        entries = json.loads(value or "[]")
        return {int(nodeid): tuple(one for one in END_OF_PRIMARY if one in left) for nodeid, left in entries}
    except (ValueError, TypeError, OverflowError, RecursionError):
        return {}
