"""Executes the executive's requests in order, and remembers what a restarted executive must be told."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from math import inf
from typing import Any, Final

from aisexec_guard.check_protocol import RESIDENT
from aisexec_guard.core import units
from aisexec_guard.core.addresses import Address
from aisexec_guard.core.commands import StopCommand
from aisexec_guard.core.delegated_disks import watch_disk
from aisexec_guard.core.disk_reads import DiskReads
from aisexec_guard.core.effects import AnnounceAddresses, Identity, Observe, SetDropIn, SetStartTimeout
from aisexec_guard.core.mount_probes import probe_mounts
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.processes import KILLED, Processes, Role, end_resident_checks, spawn
from aisexec_guard.core.resource import ACQUIRING, Acquire, Context, Resource
from aisexec_guard.core.stops import StopRequest, Stops
from aisexec_guard.core.unit_names import parse_command, unit_stopped_by
from aisexec_guard.protocol import (
    VERSION,
    AddAddress,
    AllHeld,
    Announce,
    ExtendStart,
    Held,
    Keep,
    Mount,
    ProbeDisk,
    ProbeMounts,
    Ran,
    RemoveAddress,
    Report,
    Request,
    Run,
    Start,
    StartTimeout,
    Stop,
    StopPlan,
    Unmount,
    Unwatch,
    Watch,
    WatchLink,
    WatchUnit,
)

REQUESTS_MAX: Final = 65536
"""The guard stops everything if more than this many requests are waiting."""

Acquisition = Run | Start | AddAddress | Mount
WatchRequest = Watch | WatchUnit | WatchLink


class Requests:
    """The requests that wait, and what the executed ones have left to remember."""

    def __init__(self, context: Context, stops: Stops) -> None:
        self._context = context
        self._stops = stops
        self.queue: deque[Request] = deque()
        self._deferred: dict[str, list[Acquisition]] = {}
        """The requests that wait for their own component. They delay no other request."""
        self._start_timeout = 0.0
        self._start_timeouts: dict[int, float] = {}
        self._prepared: set[int] = set()
        """The deferred requests whose unit has been looked up."""
        self.keys: dict[str, str] = {}
        """The Keep key of each component that may run on without an executive."""
        self.numbers: dict[str, int] = {}
        """The request number that an Ended report for each component carries."""
        self.watches: dict[int, WatchRequest] = {}
        self.disk_reads = DiskReads(context)
        self._handlers: dict[type, Callable[[Any], object]] = {
            **dict.fromkeys((Run, Start, AddAddress, Mount), self._acquire),
            **dict.fromkeys((Stop, RemoveAddress, Unmount), self._stop),
            **dict.fromkeys((Watch, WatchUnit, WatchLink, Unwatch), self.watch),
            StartTimeout: self._set_start_timeout,
            ExtendStart: self._extend_start,
            StopPlan: self._set_plan,
            Keep: self._keep,
            ProbeDisk: self.disk_reads.on_request,
            ProbeMounts: lambda request: probe_mounts(context, request),
            Announce: lambda request: context.emit(AnnounceAddresses()),
        }

    def __len__(self) -> int:
        return len(self.queue) + sum(map(len, self._deferred.values()))

    @property
    def is_idle(self) -> bool:
        return not len(self) and not self._start_timeout and self.disk_reads.is_idle

    def execute(self, request: Request) -> None:
        self._handlers[type(request)](request)

    def clear(self) -> list[Request]:
        """Drop all waiting requests, and return them."""
        deferred = [request for requests in self._deferred.values() for request in requests]
        waiting = [*deferred, *self.queue]
        self.queue = deque()
        self._deferred = {}
        self._start_timeouts = {}
        self._start_timeout = 0.0
        self._prepared.clear()
        return waiting

    def resume(self) -> None:
        """Queue the deferred requests that may be executed by now."""
        ready = [component for component in self._deferred if not self._must_wait(component)]
        for component in ready:
            self.queue.extendleft(reversed(self._deferred.pop(component)))

    def _must_wait(self, component: str) -> bool:
        """Return True during a stop, a unit's lookup, or an action that an earlier executive has requested.

        The present executive does not know of such an action, and would take the result of a probe for final.
        """
        for resource in self._context.components.get(component, ()):
            if isinstance(resource, Processes) and resource.is_inherited and resource.is_changing:
                return True
            if isinstance(resource, units.Unit) and resource.state is ACQUIRING:
                return True
        return component in self._stops

    def _acquire(self, request: Acquisition) -> None:
        context = self._context
        component = request.component
        if isinstance(request, Start) and request.number not in self._start_timeouts:
            # A StartTimeout applies to the next Start only, and stays with it while that is deferred.
            self._start_timeouts[request.number] = self._start_timeout
            self._start_timeout = 0.0
        is_blocked = component in self._deferred or self._must_wait(component)
        if not is_blocked and isinstance(request, Run | Start):
            self._record_ending(request)
            if request.ending:
                watch_disk(context, component)
        # Recording the cleanup command may have begun a unit's lookup, so the test is repeated.
        if component in self._deferred or self._must_wait(component):
            self._deferred.setdefault(component, []).append(request)
            return
        if not isinstance(request, Run):
            self.numbers[component] = request.number
            context.ended.pop(component, None)
        if isinstance(request, Run):
            self._run(request)
        elif isinstance(request, Start):
            timeout = self._start_timeouts.pop(request.number) or inf
            service = Processes(
                component=component, role=Role.SERVICE, number=request.number, timeout=timeout
            )
            spawn(context, service, request.argv, request.env, Identity(*request[-3:]))
        else:
            self._give(Address if isinstance(request, AddAddress) else FileSystem, request)

    def _give(self, kind: type[Resource], request: Acquisition) -> None:
        context = self._context
        resource = context.find(request.component, kind) or context.add(kind(component=request.component))
        context.deliver(resource, Acquire(request))

    def _record_ending(self, request: Run | Start) -> None:
        """Acquire what the request's cleanup command releases, before the request can start it."""
        context = self._context
        if not (name := unit_stopped_by(request.ending)):
            if request.ending:
                self._give(StopCommand, request)
        elif request.number in self._prepared:
            self._prepared.remove(request.number)
        else:
            resources = context.components.get(request.component, ())
            known = (resource for resource in resources if isinstance(resource, units.Unit))
            unit = next((resource for resource in known if resource.name == name), None)
            is_start = isinstance(request, Run) and request.keeps
            if unit is None or is_start or (_is_stop_of(unit, request) and not unit.is_plain):
                self._prepared.add(request.number)
                unit = unit or context.add(units.Unit(component=request.component, name=name))
                context.deliver(unit, Acquire(request))

    def _run(self, request: Run) -> None:
        context = self._context
        component = request.component
        command = None if request.user else parse_command(request.argv)
        if command is not None and command.verb != "is-active":
            context.emit(SetDropIn(component, command.unit if command.verb == "start" else ""))
        role = Role.ACTION if request.keeps and request.leased else Role.CHECK
        unit = context.find(component, units.Unit) if role is Role.ACTION else None
        if unit is not None and unit.is_unanswered:
            context.send(Ran(request.number, KILLED, True, "systemd does not answer"))
            return
        processes = Processes(
            component=component,
            role=role,
            number=request.number,
            owner=0 if unit is None else unit.id,
            is_leased=request.leased,
            keeps=request.keeps,
            timeout=request.timeout,
            is_resident=RESIDENT in request.env,
        )
        identity = Identity(request.user, request.directory, request.limits, request.input)
        argv = request.argv
        if (stopped := context.find(component, units.Unit)) is not None and _is_stop_of(stopped, request):
            stopped.look_at_processes(context)
            argv = stopped.stop_command
        spawn(context, processes, argv, request.env, identity)
        if unit is not None:
            unit.start = processes.id

    def _extend_start(self, request: ExtendStart) -> None:
        context = self._context
        for resource in context.components.get(request.component, ()):
            if isinstance(resource, Processes) and resource.number == request.number:
                resource.set_timeout(context, request.timeout)
        context.emit(SetStartTimeout(request.component, request.timeout if request.is_extended else 0.0))

    def _stop(self, request: StopRequest) -> None:
        self.keys.pop(request.component, None)
        for dropped in self._deferred.pop(request.component, ()):
            self._start_timeouts.pop(dropped.number, None)
            self._prepared.discard(dropped.number)
        self._stops.request(request)

    def on_stopped(self, component: str) -> None:
        """Forget a component if its stop has released everything."""
        if not self._stops.resources(component):
            self.numbers.pop(component, None)
            self._context.ended.pop(component, None)

    def _set_start_timeout(self, request: StartTimeout) -> None:
        self._start_timeout = request.seconds

    def _set_plan(self, plan: StopPlan) -> None:
        self._stops.reports_busy = True
        if self._stops.plans.get(plan.component) != plan:
            self._stops.plans[plan.component] = plan
            self._context.is_dirty |= plan.component in self._context.components

    def _keep(self, request: Keep) -> None:
        if request.key:
            self.keys[request.component] = request.key
        else:
            self.keys.pop(request.component, None)

    def watch(self, request: WatchRequest | Unwatch) -> None:
        if isinstance(request, Unwatch):
            if self.watches.pop(request.number, None) is None:
                end_resident_checks(self._context, request.number)
        else:
            self.watches[request.number] = request
        self._context.emit(Observe(request))

    def stop_watching(self) -> None:
        self.disk_reads.forget_requests()
        for number in list(self.watches):
            self.watch(Unwatch(number))

    @property
    def components(self) -> list[str]:
        """The components that are kept or have resources."""
        with_resources = [name for name in self._context.components if self._stops.resources(name)]
        return list(dict.fromkeys([*self.keys, *with_resources]))

    def holds_nothing(self, component: str) -> bool:
        """Return True if a component has only harmless commands. One that hangs is no failed stop."""
        resources = self._context.components.get(component, ())
        are_harmless = all(isinstance(resource, Processes) and resource.is_harmless for resource in resources)
        return are_harmless and component not in self.keys

    def inventory(self) -> Iterator[Report]:
        """Yield the reports that tell a restarted executive what the guard holds."""
        for component in sorted(self.components):
            if not self.holds_nothing(component):
                yield Held(component, self.keys.get(component, ""), self.numbers.get(component, 0))
        yield AllHeld(VERSION)
        yield from (report for component, report in self._context.ended.items() if component in self.keys)


def _is_stop_of(unit: units.Unit, request: Run | Start) -> bool:
    return request.argv == ["systemctl", "stop", unit.name]


def needs_lease(request: Request) -> bool:
    """Return True if the request starts something that must not run twice in the cluster."""
    return isinstance(request, Start | AddAddress | Mount) or (isinstance(request, Run) and request.leased)


def is_harmless(request: Request) -> bool:
    """Return True for a command that starts nothing, such as a fence agent."""
    return isinstance(request, Run) and not (request.leased or request.keeps or request.ending)
