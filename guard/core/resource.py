"""What all kinds of resource share: their states, their tables, and the context in which they act."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from math import inf
from typing import Any, ClassVar, Final, NamedTuple, TypeVar

from aisexec_guard.core.effects import Effect, Send
from aisexec_guard.core.mount_table import Entry
from aisexec_guard.protocol import (
    TEXT_MAX,
    Addressed,
    Busy,
    Ended,
    Mounted,
    Notice,
    Ran,
    Report,
    Started,
    Stopped,
)

LEASE_POLL_INTERVAL: Final = 0.1
"""Seconds between attempts to acquire a resource while the lease has lapsed, but may still be renewed."""


class State(StrEnum):
    ABSENT = "absent"
    ACQUIRING = "acquiring"
    HELD = "held"
    FROZEN = "frozen"
    """The resource cannot act, because the lease is in doubt after a pause."""
    RELEASING = "releasing"
    STUCK = "stuck"
    """The release has failed, and the machine may still have the resource."""


ABSENT, ACQUIRING, HELD, FROZEN, RELEASING, STUCK = State


class Rank(IntEnum):
    """The order in which the resources of one component are released."""

    FIRST = 0
    """An address, so that clients cannot reach a dying service, or a start that could undo the stop."""
    MAIN = 1
    PROCESSES = 2
    LAST = 3
    """The processes that serve a mount, such as a FUSE server."""


# Events that the core gives its own resources.


class Acquire(NamedTuple):
    request: Any


class Release(NamedTuple):
    """The one way to release a resource: for a request, an expired lease, a shutdown or a crashed guard."""

    timeout: float
    is_urgent: bool = False
    """True if the guard stops everything. Nothing then gets time to end by itself."""
    is_asked: bool = False
    """True if the processes have already been asked to stop."""


class Suspend(NamedTuple):
    """The lease is in doubt after a pause."""


class Resume(NamedTuple):
    """The lease has been renewed after Suspend."""


class Upgraded(NamedTuple):
    """The guard has been executed again, and its new kernel layer does not know the resource yet."""


class Timeout(NamedTuple):
    """The resource's deadline has come."""


class Finished(NamedTuple):
    """A command that a resource has started has exited or timed out."""

    resource: int
    command: int
    status: int
    timed_out: bool
    output: str


class Hung(NamedTuple):
    """Processes of a component have survived SIGKILL for some time."""

    component: str


Handler = Callable[[Any, "Context", Any], object]
Row = Mapping[type, Handler]
Table = Mapping[State, Row]


def ignore(resource: Resource, context: Context, event: object) -> None:
    """The table entry for an event that is expected in a state, and changes nothing there."""


@dataclass(slots=True, eq=False)
class Resource:
    """Something on the machine that belongs to a component. All fields are plain data, for the record."""

    TABLE: ClassVar[Table]

    id: int = 0
    component: str = ""
    state: State = ABSENT
    deadline: float = inf
    problem: str = ""
    """Why the current stop has failed to release the resource. It stays while that stop tries again."""

    @property
    def rank(self) -> Rank:
        return Rank.MAIN

    @property
    def ends_at_once(self) -> bool:
        """True if the guard's own system calls end the resource when the lease expires."""
        return False

    @property
    def is_awaiting_commands(self) -> bool:
        """True if the resource can still act until its queued commands have run, although it should stop."""
        return False

    def on_command_queued(self, context: Context) -> None:
        """Learn that a command of this resource is waiting behind those of others."""

    def fail(self, context: Context, problem: str, *, timed_out: bool = False) -> None:
        """Report that the release has failed."""
        assert problem
        self.state = STUCK
        self.problem = problem[:TEXT_MAX]
        self.deadline = inf
        context.failures += 1
        if timed_out:
            context.timed_out.add(self.id)
        else:
            context.timed_out.discard(self.id)


R = TypeVar("R", bound=Resource)


class Context:
    """The resources of one guard, the time, and the effects of the current event."""

    def __init__(self) -> None:
        self.now = 0.0
        self.lease = -inf
        self.resumed_at = -inf
        """The end of the latest pause."""
        self.effects: list[Effect] = []
        self.events: deque[Finished | Hung] = deque()
        """The events from one resource for another."""
        self.resources: dict[int, Resource] = {}
        self.components: dict[str, list[Resource]] = {}
        """The resources of each component that has any, oldest first."""
        self.changed: set[str] = set()
        """The components that have had an event or a stop request since the stops last advanced."""
        self.ended: dict[str, Ended] = {}
        """Unexpected exits, to be reported again in case the executive died before acting on them."""
        self.timed_out: set[int] = set()
        """The resources whose `problem` is a timeout. No field says so, because the record would have it."""
        self.named_units: dict[str, int] = {}
        """The service of each systemd unit in amf.conf, from NameUnits."""
        self.mount_table: Sequence[Entry] = ()
        """The latest mount table that a file system has seen."""
        self.has_systemd_exited = False
        """True at the end of the machine's shutdown. No unit can start any more, and no query is answered."""
        self.last_id = 0
        self.is_dirty = False
        """True if the record has changed since it was saved."""
        self.failures = self.anomalies = 0
        self._timers: list[tuple[float, int]] = []

    def add(self, resource: R) -> R:
        """Register a resource. It gets the next id unless it has one."""
        resource.id = resource.id or self.last_id + 1
        assert resource.id not in self.resources
        self.last_id = max(self.last_id, resource.id)
        self.resources[resource.id] = resource
        self.components.setdefault(resource.component, []).append(resource)
        self.set_deadline(resource, resource.deadline)
        return resource

    def find(self, component: str, kind: type[R]) -> R | None:
        resources = self.components.get(component, ())
        return next((resource for resource in resources if isinstance(resource, kind)), None)

    def deliver(self, resource: Resource, event: object) -> None:
        """Handle an event by the resource's table, and forget the resource once it is absent."""
        assert self.resources.get(resource.id) is resource
        handler = resource.TABLE[resource.state].get(type(event))
        if handler is None:
            self.anomalies += 1
            kind = type(resource).__name__
            self.log(f"{resource.component}: the guard's {resource.state} {kind} cannot handle {event!r}")
            return
        self.changed.add(resource.component)
        handler(resource, self, event)
        if resource.state is ABSENT:
            del self.resources[resource.id]
            self.timed_out.discard(resource.id)
            self.components[resource.component].remove(resource)
            if not self.components[resource.component]:
                del self.components[resource.component]

    def emit(self, effect: Effect) -> None:
        self.effects.append(effect)

    def send(self, report: Report) -> None:
        self.effects.append(Send(report))

    def answer(self, report: Ran | Started | Stopped | Addressed | Mounted | Busy | Ended) -> None:
        """Send a report about a request, unless its number is 0: nobody waits for that one."""
        if report.number:
            self.send(report)

    def log(self, text: str) -> None:
        self.send(Notice(text[: 2 * TEXT_MAX]))

    def report_end(self, component: str, report: Ended) -> None:
        """Tell this executive, and any later one, that a component has ended without a request."""
        self.ended[component] = report
        self.answer(report)

    def set_deadline(self, resource: Resource, when: float) -> None:
        """Replace the time of the resource's next Timeout. Infinity cancels it."""
        resource.deadline = when
        if when < inf:
            heapq.heappush(self._timers, (when, resource.id))

    @property
    def next_deadline(self) -> float:
        # A replaced or cancelled deadline stays in the heap until it comes to the top.
        while self._timers:
            when, number = self._timers[0]
            if number in self.resources and self.resources[number].deadline == when:
                return when
            heapq.heappop(self._timers)
        return inf

    def run_timers(self) -> None:
        while self.next_deadline <= self.now:
            resource = self.resources[heapq.heappop(self._timers)[1]]
            resource.deadline = inf
            self.deliver(resource, Timeout())
