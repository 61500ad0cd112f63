"""What all parts of the fake kernel share: the time, the injected faults, and who holds what."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from math import inf
from typing import Final, Protocol, TypeVar

OPERATIONS: Final = ("exec", "probe", "assign", "withdraw", "resolve", "mount", "unmount", "read")
MANNERS: Final = ("slow", "fail", "hang", "late")
"""A fault is named by a manner and an operation, such as "hang unmount". A slow operation begins after a
delay, and a hanging one when the fault ends. A late one takes effect at once, but its answer is delayed.
"""

POLL_INTERVAL: Final = 0.25
"""The most seconds until a fault that has been lifted early stops holding something up."""

Action = Callable[[], object]
T = TypeVar("T")


class Clock(Protocol):
    now: float

    def later(self, delay: float, action: Callable[[], None]) -> None: ...


class Kind(Enum):
    PROCESS = auto()
    ADDRESS = auto()
    MOUNT = auto()
    WORKLOAD = auto()
    """Something that only a command can stop: an agent's resource, a container, a unit without processes."""


class Thing:
    """Something on the machine. It is a bystander if it has no component."""

    kind = Kind.WORKLOAD
    is_guarded = True
    """False if the guard has not been told how to end the thing."""
    is_killed = is_stopped = False
    since = 0.0

    def __init__(self, name: str, component: str = "") -> None:
        self.name, self.component = name, component


class Machine:
    """One machine across its boots."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.boot = 0
        self.is_paused = False
        self.times: dict[str, float] = {}
        """The seconds that an operation usually takes. The default is none."""
        self.delay = 0.7
        """The seconds that a slow or late operation adds."""
        self.holdings: dict[str, list[Thing]] = {}
        """What each component has on the machine, without the commands that start, check and stop it."""
        self.on_change: Callable[[Thing, bool], None] = lambda thing, by_itself: None
        """Is told of each change of a holding, and whether the holding has ended by itself."""
        self.harmed: list[str] = []
        """What the guard's effects have done to bystanders."""
        self._faults: dict[tuple[str, str], float] = {}
        self._faults_end = 0.0
        self._overdue: list[Callable[[], None]] = []

    def later(self, delay: float, action: Action) -> None:
        """Run an action in this boot, after the delay and any pause."""
        boot = self.boot

        def act() -> None:
            if self.is_paused:
                self._overdue.append(act)
            elif boot == self.boot:
                action()

        self.clock.later(delay, act)

    def resume(self) -> None:
        self.is_paused, overdue, self._overdue = False, self._overdue, []
        for act in overdue:
            self.clock.later(0.0, act)

    def hold(self, thing: Thing) -> None:
        if thing.component:
            thing.since = self.clock.now
            self.holdings.setdefault(thing.component, []).append(thing)
            self.on_change(thing, False)

    def holds(self, thing: Thing) -> bool:
        return thing in self.holdings.get(thing.component, ())

    def drop(self, thing: Thing, *, by_itself: bool = False) -> None:
        if self.holds(thing):
            self.holdings[thing.component].remove(thing)
            if not self.holdings[thing.component]:
                del self.holdings[thing.component]
            self.on_change(thing, by_itself)

    # Faults.

    def inject(self, what: str, service: str, seconds: float) -> None:
        """Inject a fault into a service, or into all if `service` is empty. 0 seconds lift it."""
        self._faults[what, service] = self.clock.now + seconds
        self._faults_end = max(self._faults.values())

    def fault_time(self, what: str, component: str) -> float:
        """Return the seconds for which a fault of the component's service will last, or 0."""
        now = self.clock.now
        if now >= self._faults_end:
            return 0.0
        ends = self._faults.get((what, service_of(component)), now), self._faults.get((what, ""), now)
        return max(*ends, now) - now

    def has_had(self, what: str, component: str, since: float) -> bool:
        """Return True if the component has had a fault, or a delay from it, after `since`."""
        ends = (self._faults.get((what, one), -inf) for one in (service_of(component), ""))
        return max(ends) + self.delay >= since

    def after_fault(self, what: str, component: str, action: Action) -> None:
        """Run an action as soon as the component does not have the fault."""
        if seconds := self.fault_time(what, component):
            self.later(min(seconds, POLL_INTERVAL), lambda: self.after_fault(what, component, action))
        else:
            action()

    def perform(
        self, operation: str, component: str, act: Callable[[bool], T], answer: Callable[[T], object]
    ) -> None:
        """Perform an operation under its faults. `act` is told whether it fails; `answer` gets its result."""
        seconds = self.times.get(operation, 0.0)
        if not seconds and self.clock.now >= self._faults_end:
            answer(act(False))
            return
        slow, fails, _, late = (bool(self.fault_time(f"{one} {operation}", component)) for one in MANNERS)

        def begin() -> None:
            result = act(fails)
            self._after(late * self.delay, lambda: answer(result))

        hang = f"hang {operation}"
        self._after(seconds + slow * self.delay, lambda: self.after_fault(hang, component, begin))

    def _after(self, seconds: float, action: Action) -> None:
        if seconds:
            self.later(seconds, action)
        else:
            action()


def service_of(component: str) -> str:
    """Return the service of a component, which is the last part of its name."""
    return component.rpartition("=")[2]
