"""The stops of components: which resource is released when, and when a stop has succeeded or failed."""

from __future__ import annotations

from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter
from math import inf
from typing import Final

from aisexec_guard.core.commands import StopCommand
from aisexec_guard.core.effects import SetDropIn
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.processes import Processes, Role
from aisexec_guard.core.resource import STUCK, Context, Hung, Rank, Release, Resource
from aisexec_guard.protocol import (
    TEXT_MAX,
    Addressed,
    Busy,
    Mounted,
    RemoveAddress,
    Stop,
    StopFailed,
    Stopped,
    StopPlan,
    Unmount,
)

DEFAULT_TIMEOUT: Final = 10.0
"""The stop timeout in seconds of a component for which the executive has given none."""
RETRY_DELAY: Final = 5.0
"""Seconds between attempts to release a stuck resource while the guard stops everything."""
LOG_LINES_MAX: Final = 20
"""The most different problems that are logged about one stop."""

StopRequest = Stop | RemoveAddress | Unmount


@dataclass(slots=True)
class _Stop:
    """The stop of one component."""

    timeout: float = 0.0
    until: float = 0.0
    is_asked: bool = False
    is_urgent: bool = False
    """True if the guard stops everything. Such a stop lasts until it succeeds."""
    is_ordered: bool = False
    """True if no executive has asked for the stop, so that the guard must keep the order of the plans."""
    requests: list[StopRequest] = field(default_factory=list)
    begun: dict[int, int] = field(default_factory=dict)
    """The resources that this stop has tried to release, each with `Stops._releases` at the last attempt."""
    busy: str = ""
    """The reason in the last Busy report."""
    logged: set[str] = field(default_factory=set)


class Stops:
    """The stops in progress. A component gets no new resource while it is being stopped."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.plans: dict[str, StopPlan] = {}
        self.reports_busy = False
        self._stops: dict[str, _Stop] = {}
        self._releases = 0
        """Counts the resources that stops have released."""
        self._positions: dict[str, int] = {}
        """The highest position in each service that others must still wait for."""
        self._awaiting: set[str] = set()
        """The services that must wait for another, which runs after them."""
        self.retry_at = inf
        self.leftovers = Resource()
        """The processes of a crashed guard. An action among them could undo any stop."""

    def __contains__(self, component: str) -> bool:
        return component in self._stops

    def __bool__(self) -> bool:
        return bool(self._stops)

    @property
    def components(self) -> list[str]:
        """The components whose stop has not ended."""
        return sorted(self._stops)

    def resources(self, component: str) -> list[Resource]:
        """Return the resources that a stop of the component must release."""
        resources = self._context.components.get(component, ())
        return [
            resource
            for resource in resources
            if not (isinstance(resource, Processes) and resource.role == Role.TOOL)
        ]

    def plan(self, component: str) -> StopPlan:
        """Return the component's plan. Without one, a service's commands precede its unmounts."""
        if component in self.plans:
            return self.plans[component]
        command = self._context.find(component, StopCommand)
        # The highest position stops first.
        if command is None:
            position = 1
        elif command.is_last:
            position = 0
        else:
            position = 2
        return StopPlan(component, component.rpartition("=")[2], position, [], DEFAULT_TIMEOUT)

    def request(self, request: StopRequest) -> None:
        """Stop a component for the executive, or join the stop that is in progress."""
        stop = self._begin(request.component)
        stop.requests.append(request)
        stop.is_ordered |= not request.number  # the guard's own requests have the number 0
        stop.timeout = DEFAULT_TIMEOUT if isinstance(request, RemoveAddress) else request.timeout
        stop.until = self._context.now + stop.timeout
        stop.is_asked = isinstance(request, Stop) and request.asked
        self._context.emit(SetDropIn(request.component, ""))

    def stop_urgently(self, components: list[str]) -> None:
        """Stop components because the guard stops everything. Whatever can end at once does so first."""
        stops = {name: self._begin(name) for name in components if not self._is_urgent(name)}
        for component, stop in stops.items():
            stop.is_urgent = stop.is_ordered = True
            stop.timeout = self.plan(component).timeout or DEFAULT_TIMEOUT
        at_once = [held for component in stops for held in self.resources(component) if held.ends_at_once]
        for resource in sorted(at_once, key=lambda held: held.rank):
            self._release(stops[resource.component], resource)

    def abandon(self, component: str) -> None:
        """Kill a component's processes without waiting for their end, unless a request has to be answered."""
        stop = self._stops.get(component)
        if stop is not None and not any(request.number for request in stop.requests):
            del self._stops[component]
        for resource in self.resources(component):
            if resource.state is not STUCK:
                self._context.deliver(resource, Release(0.0, is_urgent=True, is_asked=False))

    def _is_urgent(self, component: str) -> bool:
        return component in self._stops and self._stops[component].is_urgent

    def _begin(self, component: str) -> _Stop:
        stop = self._stops.setdefault(component, _Stop())
        stop.begun.clear()
        self._context.changed.add(component)
        for resource in self.resources(component):
            resource.problem = ""
            if isinstance(resource, Processes):
                resource.mute()
        return stop

    def on_hung(self, event: Hung) -> None:
        """Let the file systems of a service free the processes that hold up its stop."""
        if event.component in self._stops:
            service = self.plan(event.component).service
            for resource in list(self._context.resources.values()):
                if isinstance(resource, FileSystem) and self.plan(resource.component).service == service:
                    self._context.deliver(resource, event)

    def retry(self) -> None:
        """Try again to release the stuck resources."""
        self._releases += 1
        self.retry_at = inf

    def advance(self) -> list[str]:
        """Release each resource whose turn has come. Return the components whose stop has ended."""
        finished: list[str] = []
        before = None
        changed, self._context.changed = self._context.changed, set()
        # A release or a failure can give another stop its turn, so repeat until neither happens.
        while self._stops and before != (progress := (self._releases, self._context.failures)):
            before = progress
            # Only an ordered stop depends on other components.
            due = {name: stop for name, stop in self._stops.items() if stop.is_ordered or name in changed}
            if any(stop.is_ordered for stop in due.values()):
                self._find_turns()
            for component, stop in due.items():
                if self._advance(component, stop):
                    del self._stops[component]
                    finished.append(component)
        return finished

    def _find_turns(self) -> None:
        """Note the steps that take time to stop, and have neither stopped nor failed to."""
        self._positions = {}
        after: dict[str, set[str]] = {}
        for component, stop in self._stops.items():
            resources = self.resources(component)
            if stop.is_urgent:
                resources = [resource for resource in resources if resource.rank <= Rank.MAIN]
            takes_time = any(not (stop.is_urgent and resource.ends_at_once) for resource in resources)
            if takes_time and not any(resource.problem for resource in resources):
                plan = self.plan(component)
                self._positions[plan.service] = max(plan.position, self._positions.get(plan.service, 0))
                after.setdefault(plan.service, set()).update(plan.after)
        try:
            TopologicalSorter(after).prepare()
        except CycleError:  # a reload has reversed an order, and only some of the new plans have arrived
            after = {}
        self._awaiting = set().union(*after.values())

    def _advance(self, component: str, stop: _Stop) -> bool:
        context = self._context
        # A file system comes first, because it must see its mount before an agent's stop removes that.
        for resource in sorted(self.resources(component), key=lambda held: not isinstance(held, FileSystem)):
            is_first_attempt = resource.id not in stop.begun
            # A failure may be due to another resource, such as a process that has not died yet.
            has_progressed = stop.begun.get(resource.id) != self._releases
            may_retry = stop.is_urgent and resource.state is STUCK and has_progressed
            if (is_first_attempt or may_retry) and self._may_release(stop, resource):
                self._release(stop, resource)
        released = [number for number in stop.begun if number not in context.resources]
        for number in released:
            del stop.begun[number]
            self._releases += 1
        resources = self.resources(component)
        problem = self._failure(stop, resources)
        if resources and not problem:
            self._report_busy(stop, resources)
            return False
        first_failed = next((held.id for held in resources if held.problem), 0)
        for request in stop.requests:
            if isinstance(request, RemoveAddress):
                context.answer(Addressed(request.number, problem))
            else:
                reply = Stopped if isinstance(request, Stop) else Mounted
                context.answer(reply(request.number, problem, timed_out=first_failed in context.timed_out))
        stop.requests.clear()
        if problem and stop.is_urgent:
            self._log_once(stop, f"{component}: {problem}")
            self.retry_at = min(self.retry_at, context.now + RETRY_DELAY)
        return not (problem and stop.is_urgent)

    def _release(self, stop: _Stop, resource: Resource) -> None:
        stop.begun[resource.id] = self._releases
        timeout = stop.until - self._context.now if isinstance(resource, Processes) else stop.timeout
        self._context.deliver(resource, Release(timeout, stop.is_urgent, stop.is_asked))

    def _may_release(self, stop: _Stop, resource: Resource) -> bool:
        if stop.is_urgent and resource.ends_at_once:
            return True
        for other in self.resources(resource.component):
            if other.rank < resource.rank and not self._is_out_of_the_way(other, resource):
                return False
        return not stop.is_ordered or resource.ends_at_once or self._has_turn(resource.component)

    def _is_out_of_the_way(self, earlier: Resource, resource: Resource) -> bool:
        """Return True if a component's processes may be stopped although an earlier release has failed."""
        if resource.rank is not Rank.PROCESSES:
            return resource.rank is Rank.LAST and earlier.rank is Rank.PROCESSES
        resources = self.resources(resource.component)
        return any(held.problem and held.rank <= earlier.rank for held in resources)

    def _has_turn(self, component: str) -> bool:
        """Return True unless a later step of the service, or of one that runs after it, is still stopping."""
        if self.leftovers.id in self._context.resources and not self.leftovers.problem:
            return False
        plan = self.plan(component)
        return plan.position >= self._positions.get(plan.service, 0) and plan.service not in self._awaiting

    def _failure(self, stop: _Stop, resources: list[Resource]) -> str:
        """Return the problems of a stop that can do no more, or "" if it may still succeed."""
        for resource in resources:
            if not resource.problem and (resource.id in stop.begun or self._is_waiting(resource, resources)):
                return ""
        return "; ".join(held.problem for held in resources if held.problem)[:TEXT_MAX]

    def _is_waiting(self, resource: Resource, resources: list[Resource]) -> bool:
        """Return True if a resource that has not had its turn will get one."""
        return not any(held.problem and held.rank < resource.rank for held in resources)

    def _report_busy(self, stop: _Stop, resources: list[Resource]) -> None:
        file_systems = (resource for resource in resources if isinstance(resource, FileSystem))
        reasons = (file_system.reason for file_system in file_systems if file_system.id in stop.begun)
        reason = next(reasons, "")
        if reason and reason != stop.busy:
            stop.busy = reason
            if stop.is_urgent:
                self._log_once(stop, f"{reason}; the guard keeps trying to unmount it")
            if self.reports_busy:
                for request in stop.requests:
                    self._context.answer(Busy(request.number, reason))

    def _log_once(self, stop: _Stop, text: str) -> None:
        if text not in stop.logged and len(stop.logged) < LOG_LINES_MAX:
            stop.logged.add(text)
            self._context.log(text)

    def forget_requests(self) -> None:
        """Answer none of the present requests, because their executive has gone."""
        self.reports_busy = False
        for stop in self._stops.values():
            stop.requests.clear()

    @property
    def problem(self) -> str:
        """The problems of the remaining stops if every one of them has failed, and otherwise ""."""
        return self.failure.problem

    @property
    def failure(self) -> StopFailed:
        """The report of `problem`."""
        problems = {name: self._failure(stop, self.resources(name)) for name, stop in self._stops.items()}
        if not all(problems.values()):
            return StopFailed("")
        text = ""
        described = []
        for name, why in problems.items():
            text += f"; {name}" if text else name
            if len(text) > TEXT_MAX:
                break
            described.append(name)
            text += f" cannot be stopped: {why}"
        return StopFailed(text[:TEXT_MAX], described)

    @property
    def is_trying(self) -> bool:
        """True while a release is in progress."""
        stops = self._stops.items()
        return any(
            resource.id in stop.begun and resource.state is not STUCK
            for name, stop in stops
            for resource in self.resources(name)
        )
