"""Records in the history what a node's fake kernel has of each component: runs, frozen, thawed and ended."""

from __future__ import annotations

from collections.abc import Callable, Set
from math import inf
from typing import Final, Protocol

from aisexec.services.failover.amf.drivers.planned_stop import STOPPING_KEY
from aisexec_guard.core.addresses import Address
from aisexec_guard.core.events import Disconnected
from aisexec_guard.core.guard import Mode
from aisexec_guard.core.resource import FROZEN, HELD
from aisexec_guard.protocol import AddAddress, Keep, Mount, RemoveAddress, Run, Start, Stop, Unmount
from aisexec_tools.sim.cluster.fence_devices import FenceDevices
from aisexec_tools.sim.cluster.history import Incarnation, Notified, Record
from aisexec_tools.sim.guard.driver import GuardDriver
from aisexec_tools.sim.guard.machine import Kind, Thing, service_of

BY_ITSELF: Final = "by itself"
"""Marks the end of a component that nothing has asked to stop."""

AT_ONCE: Final = "at once"
"""Marks the end of processes or an address while the guard stops everything. They keep no order then."""

IN_MAINTENANCE: Final = "in maintenance"
"""Marks the record of a component that was stopped although its node was in maintenance.

The time at which the stop began follows it.
"""

MAINTENANCE_GRACE_TIME: Final = 1.0
"""Seconds that an executive gets to finish a stop after it has learnt of maintenance."""


class World(Protocol):
    """The part of the simulated network that a node's guard and programs use."""

    now: float

    fence_devices: FenceDevices

    def record(self, record: Record) -> None: ...
    def mark(self, incarnation: Incarnation, kind: str, text: str) -> None: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...


class Executive(Protocol):
    """The part of the node's current or latest executive that the records need."""

    def update_maintenance(self) -> None: ...


class Node(Protocol):
    incarnation: Incarnation

    @property
    def executive(self) -> Executive: ...
    @property
    def world(self) -> World: ...


def _starts(request: Run) -> bool:
    """Return True if a command starts or promotes something. A replica's stop also notifies and demotes."""
    return request.keeps and request.argv[-1] not in ("notify", "demote")


class Components:
    """Derives the records from the kernel's holdings. It asks the core only why something is missing."""

    def __init__(self, node: Node, driver: GuardDriver) -> None:
        self._node, self._driver, self._kernel = node, driver, driver.kernel
        self._kernel.on_change, driver.on_idle = self._on_change, self._on_idle
        self.on_ended: Callable[[str], None] = lambda component: None
        self.on_changed: Callable[[], None] = lambda: None
        self.is_forced = False
        """True while components are stopped by a crash or power loss rather than by a decision."""
        self._running: dict[str, bool] = {}
        """The components that are recorded as running, each with whether it is recorded as frozen."""
        self._maintained_since: float | None = None
        """The time when maintenance began on this node, or None outside maintenance."""
        self._ending_since: dict[str, float] = {}
        """The time when each service or component began to stop, unless it has been asked to start since."""
        self._stopping_all_since = inf
        """The time since which the guard has been stopping everything, for which it gets no request."""

    @property
    def running(self) -> list[str]:
        """The components for which `runs` holds."""
        return list(self._running)

    def runs(self, component: str) -> bool:
        """Return True if a component runs, or its address or file system is in place."""
        return component in self._running

    def record(self, what: str, *content: object) -> None:
        node = self._node
        node.world.record(Notified(node.world.now, node.incarnation, 0, what, content))

    @property
    def is_stopping_all(self) -> bool:
        return self._driver.core is None or self._driver.core.mode is Mode.STOPPING

    @property
    def _is_about_to_stop_all(self) -> bool:
        """True if the lease has lapsed during the guard's upgrade, so that its first tick is still to come.

        Such a guard withdraws its addresses when it starts.
        """
        core = self._driver.core
        if core is None or core.mode is not Mode.SERVING:
            return False
        return self._driver.is_resuming and core.context.now >= core.context.lease

    def update_all(self) -> None:
        for component in list(self._running):
            self._update(component)

    def _on_idle(self) -> None:
        now = self._node.world.now
        self._stopping_all_since = min(self._stopping_all_since, now) if self.is_stopping_all else inf
        if self._running and (self.is_stopping_all or True in self._running.values()):
            self.update_all()

    def _on_change(self, thing: Thing, by_itself: bool) -> None:
        # An address that was withdrawn during a pause has gone before whatever ends now.
        for component in [one for one, is_frozen in self._running.items() if is_frozen]:
            if component != thing.component and not self._kernel.holdings.get(component):
                self._update(component)
        self._update(
            thing.component, by_itself=by_itself, is_at_once=thing.kind in (Kind.PROCESS, Kind.ADDRESS)
        )
        self.on_changed()

    def _update(self, component: str, *, by_itself: bool = False, is_at_once: bool = True) -> None:
        # A process that is stuck in the kernel holds up a stop, but the lease promises no more than SIGKILL.
        holdings = self._kernel.holdings.get(component, ())
        is_given_up = self.is_stopping_all or component not in self._running
        things = [one for one in holdings if not (one.is_killed and is_given_up)]
        if not things and not self._is_suspended(component):
            if self._running.pop(component, None) is not None:
                self._record_end(component, by_itself=by_itself, is_at_once=is_at_once)
            return
        if component not in self._running:
            self._running[component] = False
            self.record("runs", component)
        is_frozen = self._kernel.is_paused or all(one.is_stopped for one in things)
        if is_frozen != self._running[component]:
            self._running[component] = is_frozen
            self.record("frozen" if is_frozen else "thawed", component)

    def _is_suspended(self, component: str) -> bool:
        """Return True if the component's address is only withdrawn until the guard adds it again."""
        core = self._driver.core
        address = core.context.find(component, Address) if core and component in self._running else None
        if address is None:
            return False
        # On a renewal the core resumes everything at once, but the kernel gets the effects one by one.
        is_returning = self._running[component] and address.state is HELD and address.unseen > 0
        return address.state is FROZEN or is_returning

    def _record_end(self, component: str, *, by_itself: bool, is_at_once: bool) -> None:
        how = [BY_ITSELF] if by_itself else []
        if not by_itself and not self._may_end(component):
            how += IN_MAINTENANCE, repr(self._stop_began_at(component))
        if not by_itself and is_at_once and (self.is_stopping_all or self._is_about_to_stop_all):
            how.append(AT_ONCE)
        self.on_ended(component)
        self.record("ended", component, *how)
        self.on_changed()

    def power_off(self) -> None:
        self.is_forced = True
        self._driver.power_off()
        self.update_all()
        self.is_forced, self._maintained_since = False, None
        self._stopping_all_since = inf

    # Maintenance.

    def set_maintenance(self, nodes: Set[int], *, known_to_all: bool) -> None:
        """Track the executive's view of maintenance, which begins once the other nodes know of it too."""
        held = not nodes.isdisjoint((0, self._node.incarnation[0]))
        if held is (self._maintained_since is None) and (known_to_all or not held):
            self._maintained_since = self._node.world.now if held else None

    def on_request(self, request: object) -> None:
        """Note when a service's stop begins. That may be with notifying the other replicas."""
        if isinstance(request, (Stop, RemoveAddress, Unmount)) or (
            type(request) is Keep and request.key in ("", STOPPING_KEY)
        ):
            self._ending_since.setdefault(service_of(request.component), self._node.world.now)
        elif type(request) in (Start, AddAddress, Mount) or (type(request) is Run and _starts(request)):
            for name in (request.component, service_of(request.component)):  # type: ignore[attr-defined]
                self._ending_since.pop(name, None)
        elif type(request) is Disconnected and self._driver.core is not None:
            # The guard cancels unfinished starts now, although their effects may still come and go later.
            for component in self._driver.core.context.components.keys() - self._running.keys():
                self._ending_since.setdefault(component, self._node.world.now)

    def _may_end(self, component: str) -> bool:
        """Return True if the node is not in maintenance, or if the stop began before maintenance did."""
        self._node.executive.update_maintenance()
        if self._maintained_since is None or self.is_forced:
            return True
        return self._stop_began_at(component) < self._maintained_since + MAINTENANCE_GRACE_TIME

    def _stop_began_at(self, component: str) -> float:
        now = self._node.world.now
        requested = (self._ending_since.get(name, now) for name in (component, service_of(component)))
        return min(self._stopping_all_since, *requested)
