"""Checks the guard's rules against what the fake kernel has. guard/__init__.py states them.

"guard expire" demands more than its rule: half a second after the lease, a guard that can run has killed or
frozen every process, and removed every address.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from aisexec_guard.core.effects import Effect, ReleaseMount, ResolveMount, Send, Spawn
from aisexec_guard.core.events import Connected, Event
from aisexec_guard.core.guard import Guard, Mode
from aisexec_guard.core.units import Unit
from aisexec_guard.protocol import (
    Addressed,
    AllowPause,
    Clean,
    Lease,
    Mounted,
    Notice,
    RemoveAddress,
    Stop,
    Stopped,
    StopPlan,
    Unmount,
)
from aisexec_tools.sim.guard.kernel import FakeKernel
from aisexec_tools.sim.guard.machine import MANNERS, Kind, Thing, service_of
from aisexec_tools.sim.guard.processes import Process

IDENTITY, OBSERVE, EXPIRE, ALONE, TABLES = RULES = (
    "guard identity", "guard observe", "guard expire", "guard alone", "guard tables",
)  # fmt: skip

INTERVAL: Final = 0.25
"""The seconds between two looks at a guard without a lease, which has that long to act."""


class Rules:
    """Watches a guard's events and effects. By default, a breach raises AssertionError."""

    def __init__(self, kernel: FakeKernel) -> None:
        self._kernel = kernel
        self.core: Guard | None = None
        self.on_breach: Callable[[str, str], None] = _raise
        self._lease, self._look_at, self._is_awake = -inf, inf, False
        self._pause, self._resumed_at = AllowPause(0.0), -inf
        self._stops: dict[int, str] = {}
        """The component of each unanswered request to stop."""
        self._plans: dict[str, StopPlan] = {}
        self._attempted: set[str] = set()
        """The components whose stop has been requested or begun since their plan came."""
        self._suspects: set[tuple[str, Thing]] = set()
        """What broke a rule at the last look. It is a breach if it still does at the next one."""
        self._anomalies = 0
        self._notice = ""

    def on_awake(self) -> None:
        self._is_awake, self._resumed_at = True, self._kernel.clock.now
        self._schedule()

    def on_asleep(self) -> None:
        self._is_awake, self._suspects = False, set()

    def on_guard_exited(self) -> None:
        self.on_asleep()
        self._lease, self._stops, self._anomalies = -inf, {}, 0

    def on_event(self, event: Event) -> None:
        if type(event) is Lease:
            self._lease = event.until
            self._schedule()
        elif isinstance(event, (Stop, RemoveAddress, Unmount)):
            self._stops[event.number] = event.component
            self._attempted.add(event.component)
        elif type(event) is StopPlan:
            self._plans[event.component] = event
            if event.component not in self._kernel.holdings:
                self._attempted.discard(event.component)
        elif type(event) is AllowPause:
            self._pause = event
        elif type(event) is Connected:
            self._stops.clear()

    def on_effect(self, effect: Effect) -> None:
        if type(effect) is Send:
            report = effect.report
            if type(report) is Clean:
                self._check_released(list(self._kernel.holdings), report)
                self._stops.clear()
            elif type(report) is Notice and "cannot handle" in report.text:
                self._notice = report.text
            elif isinstance(report, (Stopped, Addressed, Mounted)):
                component = self._stops.pop(report.number, "")
                self._check_released([] if report.problem else [component], report)
        elif self.core is not None and self.core.mode is Mode.STOPPING:
            if isinstance(effect, Spawn):
                self._on_attempt(effect.component)
            elif isinstance(effect, (ReleaseMount, ResolveMount)):
                self._on_attempt(self._kernel.owner_of(effect.resource))
        elif self.core is not None and isinstance(effect, Spawn) and effect.component in self.core._stops:
            # The guard begins stops by itself when the executive disconnects, before it stops everything.
            self._attempted.add(effect.component)

    def on_idle(self) -> None:
        assert self.core is not None
        if self.core.context.anomalies > self._anomalies:
            self._anomalies = self.core.context.anomalies
            self.on_breach(TABLES, self._notice)
        while self._kernel.harmed:
            self.on_breach(IDENTITY, f"the guard has {self._kernel.harmed.pop()}")

    def _check_released(self, components: list[str], report: object) -> None:
        for component in components:
            for thing in self._kernel.holdings.get(component, ()):
                if thing.is_guarded:
                    self.on_breach(OBSERVE, f"the guard reports {report}, but {component} has {thing.name}")

    # A guard without a lease.

    def _schedule(self) -> None:
        now = self._kernel.clock.now
        when = max(self._lease, now) + INTERVAL

        def look() -> None:
            if self._look_at == when:
                self._look_at = inf
                self._look()

        if when < self._look_at:
            self._look_at = when
            self._kernel.clock.later(when - now, look)

    def _look(self) -> None:
        now, before, self._suspects = self._kernel.clock.now, self._suspects, set()
        if self.core is None or not self._is_awake:
            return
        is_spared = self._pause.is_fenced and now < self._resumed_at + self._pause.seconds
        for thing in [
            holding for some in self._kernel.holdings.values() for holding in some if holding.is_guarded
        ]:
            if now >= self._lease and not is_spared and self._outlives_lease(thing):
                rule, text = EXPIRE, "still acts after the lease"
            elif self.core.mode is Mode.STOPPING and self._is_delayed(thing):
                rule, text = ALONE, "is not being stopped, although nothing that precedes it is left"
            else:
                continue
            self._suspects.add((rule, thing))
            if (rule, thing) in before:
                self.on_breach(rule, f"{thing.name} of {thing.component} {text}")
        if self._kernel.holdings or now < self._lease:
            self._schedule()

    def _outlives_lease(self, thing: Thing) -> bool:
        if thing.kind is Kind.ADDRESS:  # only its lifetime helps if netlink does not
            faults = (f"{manner} {operation}" for manner in MANNERS for operation in ("assign", "withdraw"))
            return not any(self._kernel.has_had(fault, thing.component, thing.since) for fault in faults)
        return isinstance(thing, Process) and not (thing.is_killed or thing.is_stopped)

    def _predecessors(self, component: str) -> list[str]:
        """Return the components that must stop before this one."""
        plan = self._plans[component]
        return [
            known_plan.component
            for known_plan in self._plans.values()
            if plan.service in known_plan.after
            or (known_plan.service == plan.service and known_plan.position > plan.position)
        ]

    def _is_delayed(self, thing: Thing) -> bool:
        component, kernel = thing.component, self._kernel
        if thing.kind in (Kind.PROCESS, Kind.ADDRESS) or kernel.leftovers.processes:
            return False
        if component not in self._plans or component in self._attempted:
            return False
        assert self.core is not None
        busy = {*kernel.holdings, *self.core.context.components}
        is_own_turn = not any(process.component == component for process in kernel.processes)
        return is_own_turn and busy.isdisjoint(self._predecessors(component))

    def _on_attempt(self, component: str) -> None:
        """Check that the first attempt to stop a component does not overtake one that precedes it."""
        if component in self._attempted or component not in self._plans:
            return
        self._attempted.add(component)
        if not self._takes_time(component):
            return
        for other in self._predecessors(component):
            if self._takes_time(other) and other not in self._attempted:
                self.on_breach(ALONE, f"{component} of {service_of(component)} is stopped before {other}")

    def _takes_time(self, component: str) -> bool:
        assert self.core is not None
        if (unit := self.core.context.find(component, Unit)) is not None and unit.has_processes:
            return False  # it is a trigger, or systemd has yet to tell the guard its kind
        things = self._kernel.holdings.get(component, ())
        return any(thing.is_guarded and thing.kind in (Kind.MOUNT, Kind.WORKLOAD) for thing in things)


def _raise(rule: str, text: str) -> None:
    raise AssertionError(f"{rule}: {text}")
