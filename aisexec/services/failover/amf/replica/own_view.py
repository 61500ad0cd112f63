"""Keeps the `ReplicaView` of a local replica, and publishes it."""

from __future__ import annotations

from collections.abc import Set

from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.replica.own_attribute import OwnAttribute
from aisexec.services.failover.amf.table.promotions import Promotion, ReplicaView, parse_view, view_key


class OwnView(OwnAttribute):
    """The agent's actions change the view."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env, view_key)

    @property
    def current(self) -> ReplicaView | None:
        """The view, or None if the agent gets no notifications or no daemon has recorded any."""
        return parse_view(self.value)

    @property
    def told(self) -> frozenset[Promotion]:
        """The promotions that the replica was told of."""
        return (self.current or ReplicaView()).told

    def clear(self, *, is_notified: bool) -> None:
        """Record that the replica is no primary and knows of none."""
        self.set(ReplicaView().text if is_notified else None)

    def on_promoted(self) -> None:
        """Record a successful promote action."""
        self.set(ReplicaView(promoted=self.next_version()).text)

    def on_told(self, named: Set[Promotion]) -> None:
        """Record that a successful start or notification has named these promotions."""
        nodes = {promotion.nodeid for promotion in named}
        others = frozenset(promotion for promotion in self.told if promotion.nodeid not in nodes)
        self.set(ReplicaView(told=others | named).text)

    def forget(self, nodeid: int) -> None:
        """Record that the replica has to be told of that node's promotion again."""
        others = frozenset(promotion for promotion in self.told if promotion.nodeid != nodeid)
        if others != self.told:
            self.set(ReplicaView(told=others).text)
