"""The state of this node that all parts of the coordination layer read."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from math import inf
from typing import Final

from aisexec.services.failover.amf.messages import Leftover, StrayReport, Wait
from aisexec.services.failover.amf.table.state import Table


class Lifecycle(Enum):
    """The daemon's progress from startup to shutdown, as far as AMF is concerned."""

    STARTING = auto()
    """The guard has not yet reported what runs on this node."""
    STARTING_STOP_DEFERRED = auto()
    """The daemon was told to stop while STARTING, and no other node needs a `NodeLeaving` message from it."""
    STARTING_LEAVING = auto()
    """The daemon was told to stop while STARTING, and the other nodes need its `NodeLeaving` message."""
    RUNNING = auto()
    LEAVING = auto()
    """The services are being stopped, after which the node sends `NodeLeaving`."""
    LEFT = auto()
    """`NodeLeaving` has been delivered, and no ring has begun since."""


class LifecycleEvent(Enum):
    """An input to the `Lifecycle` state machine."""

    GUARD_READY = auto()
    STOP_WHILE_IDLE = auto()
    STOP_WHILE_COUNTED_ON = auto()
    LEAVE_DELIVERED = auto()
    RING_BEGUN = auto()


_STARTING: Final = (Lifecycle.STARTING, Lifecycle.STARTING_STOP_DEFERRED, Lifecycle.STARTING_LEAVING)

_TRANSITIONS: Final[Mapping[tuple[Lifecycle, LifecycleEvent], Lifecycle]] = {
    **{(state, LifecycleEvent.GUARD_READY): Lifecycle.RUNNING for state in _STARTING},
    **{(state, LifecycleEvent.STOP_WHILE_IDLE): Lifecycle.STARTING_STOP_DEFERRED for state in _STARTING},
    **{(state, LifecycleEvent.STOP_WHILE_COUNTED_ON): Lifecycle.STARTING_LEAVING for state in _STARTING},
    (Lifecycle.RUNNING, LifecycleEvent.STOP_WHILE_IDLE): Lifecycle.LEAVING,
    (Lifecycle.RUNNING, LifecycleEvent.STOP_WHILE_COUNTED_ON): Lifecycle.LEAVING,
    (Lifecycle.LEAVING, LifecycleEvent.LEAVE_DELIVERED): Lifecycle.LEFT,
    (Lifecycle.STARTING_LEAVING, LifecycleEvent.LEAVE_DELIVERED): Lifecycle.LEFT,
    (Lifecycle.LEFT, LifecycleEvent.RING_BEGUN): Lifecycle.LEAVING,
}
"""An event that is not listed, such as a second stop request or a guard restart, leaves the state as is."""


@dataclass(slots=True)
class NodeStatus:
    """The current table, and this node's state in the current ring."""

    nodeid: int
    table: Table
    """The replicated table. A reload replaces it, so other objects must not keep a reference."""
    ring_seq: int = 0
    synchronised: bool = False
    """True from the end of synchronisation until the next membership change."""
    synchronised_until: float = -inf
    """The time at which `synchronised` last became False."""
    awaits_ledger_since: float | None = None
    """The time at which synchronisation ended, until the ledger has decided whether the ring has a term."""
    participates: bool = True
    """False while this node's amf.conf differs from the one that the ring has agreed on."""
    all_report: bool = False
    """True if every participating member sends `Keep` messages to report which services it holds.

    A member without a ledger sends no such reports. If one is present, the table's assignments are used
    instead of the reports.
    """
    in_maintenance: bool = False
    """True if this node is in maintenance and every node that could take over knows it."""
    lifecycle: Lifecycle = Lifecycle.STARTING
    disagreeing: set[int] = field(default_factory=set)
    """The members whose checksum of assignments differs from this node's."""
    down_since: dict[str, float] = field(default_factory=dict)
    """The Unix time at which each service that should work has ceased to, by the DN of its instance."""
    awaited: set[int] = field(default_factory=set)
    """The members that have yet to confirm that the table shows everything that may be active on them.

    A member confirms that with a "sure" hello (see hello.py). No work is assigned until the set is empty.
    """
    strays: dict[int, StrayReport] = field(default_factory=dict)
    """Each member's latest report of its probes, if it has sent one in this ring and for this amf.conf."""
    leftovers: dict[int, tuple[Leftover, ...]] = field(default_factory=dict)
    """The possible leftovers of each node that has reported to this daemon, until the node is released."""
    waits: dict[int, dict[int, Wait]] = field(default_factory=dict)
    """What each member's units wait for, by group."""

    def advance(self, event: LifecycleEvent) -> None:
        """Apply an event to the lifecycle."""
        self.lifecycle = _TRANSITIONS.get((self.lifecycle, event), self.lifecycle)

    @property
    def is_guard_ready(self) -> bool:
        """True once the guard has reported what runs here and accepts requests."""
        return self.lifecycle not in _STARTING

    @property
    def is_leaving(self) -> bool:
        """True if this node is stopping its services in order to shut down, or has done so."""
        return self.lifecycle in (Lifecycle.STARTING_LEAVING, Lifecycle.LEAVING, Lifecycle.LEFT)

    @property
    def is_coordinator(self) -> bool:
        """True on the participating member with the lowest node id."""
        return self.nodeid == self.table.coordinator

    @property
    def has_units(self) -> bool:
        """True if amf.conf has a unit on this node, or has components that can register on any node."""
        return self.nodeid in self.table.nodes or self.table.cluster.any_node

    @property
    def is_ready(self) -> bool:
        """True if the table covers everything that runs on this node."""
        return self.nodeid in self.table.nodes and self.table.nodes[self.nodeid].ready
