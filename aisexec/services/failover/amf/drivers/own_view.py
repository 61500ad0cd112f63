"""Keeps the `ReplicaView` of a local replica, and publishes it."""

from __future__ import annotations

from collections.abc import Set

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.messages import RestoreAttribute
from aisexec.services.failover.amf.table.promotions import Promotion, ReplicaView, stored_view, view_key


class OwnView:
    """The agent's actions change the view. Until the first does, that of an earlier daemon counts."""

    def __init__(self, env: UnitEnvironment) -> None:
        self._env = env
        self._view: ReplicaView | None = None
        self.is_inherited = True
        """True until this daemon has set the view."""
        self._version = 0
        """The time of the attribute's latest write. It is also a source of stamps, as it never repeats."""

    @property
    def current(self) -> ReplicaView | None:
        """The view, or None if the agent gets no notifications or no daemon has recorded any."""
        return stored_view(self._env.host.table, self._env.unit) if self.is_inherited else self._view

    @property
    def told(self) -> frozenset[Promotion]:
        """The promotions that the replica was told of."""
        return (self.current or ReplicaView()).told

    def clear(self, *, is_notified: bool) -> None:
        """Record that the replica is no primary and knows of none."""
        self._set(ReplicaView() if is_notified else None)

    def on_promoted(self) -> None:
        """Record a successful promote action."""
        self._set(ReplicaView(promoted=self._next_version()))

    def on_told(self, named: Set[Promotion]) -> None:
        """Record that a successful start or notification has named these promotions."""
        nodes = {promotion.nodeid for promotion in named}
        others = frozenset(promotion for promotion in self.told if promotion.nodeid not in nodes)
        self._set(ReplicaView(told=others | named))

    def forget(self, promotion: Promotion) -> None:
        """Record that the replica has to be told of a promotion again."""
        if promotion in self.told:
            self._set(ReplicaView(told=self.told - {promotion}))

    def close(self) -> None:
        """Stop publishing, because a reload has removed the unit."""
        self._env.host.reports.forget(self)

    @property
    def _group(self) -> Group:
        return self._env.host.table.cluster.groups[self._env.unit.group]

    def _next_version(self) -> int:
        host = self._env.host
        known = host.table.attributes.get(view_key(self._group, self._env.unit.nodeid))
        return max(host.context.wall_time, self._version + 1, known.time + 1 if known else 0)

    def _set(self, view: ReplicaView | None) -> None:
        if self._env.host.is_for_removed_units or (view == self._view and not self.is_inherited):
            return
        self._view = view
        self.is_inherited = False
        self._version = self._next_version()
        # The view must precede the notifications and confirmations that follow from the same action.
        self._env.host.reports.state(self, self._report, at_once=True)

    def _report(self) -> RestoreAttribute | None:
        attributes = self._env.host.table.attributes
        key = view_key(self._group, self._env.unit.nodeid)
        value = None if self._view is None else self._view.text
        if attributes.value(key) == value or not attributes.has_room(key):
            return None
        if key in attributes and attributes[key].time >= self._version:
            # A merge has brought a value from before a step of the clock.
            self._version = self._next_version()
        return RestoreAttribute(*key, value, self._version)
