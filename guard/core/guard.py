"""The guard as a whole: it enforces the lease, and outlives its executive."""

from __future__ import annotations

import json
from collections.abc import Callable
from enum import Enum, auto
from math import inf
from typing import Any, Final

from aisexec_guard.core import record as records
from aisexec_guard.core import upgrade as upgrades
from aisexec_guard.core.addresses import Address
from aisexec_guard.core.delegated_disks import add_missing_disks
from aisexec_guard.core.disk_log import DiskLog
from aisexec_guard.core.effects import (
    AdoptLeftovers,
    AnnounceAddresses,
    Effect,
    Freeze,
    Identity,
    Kill,
    KillCgroup,
    Observe,
    Reexecute,
    RenewAddresses,
    ResetDropIns,
    Save,
    WithdrawAddress,
)
from aisexec_guard.core.events import (
    Connected,
    DeviceRead,
    Disconnected,
    Event,
    MountCleared,
    MountsChanged,
    Observed,
    Paused,
    ReexecuteFailed,
    Shutdown,
    Tick,
    UsersKilled,
)
from aisexec_guard.core.handover import Handover
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.processes import HUNG_TIMEOUT, LEFTOVERS, Processes, Role, end_resident_checks, spawn
from aisexec_guard.core.record import Json
from aisexec_guard.core.requests import REQUESTS_MAX, Requests, is_harmless, needs_lease
from aisexec_guard.core.resource import (
    ACQUIRING,
    FROZEN,
    HELD,
    STUCK,
    Context,
    Finished,
    Hung,
    Resource,
    Resume,
    Suspend,
    Upgraded,
)
from aisexec_guard.core.stops import DEFAULT_TIMEOUT, Stops
from aisexec_guard.core.units import Unit
from aisexec_guard.protocol import (
    REQUESTS,
    AddAddress,
    Alive,
    AllowPause,
    Clean,
    Ended,
    HandOver,
    Heard,
    Held,
    Keep,
    Lease,
    NameUnits,
    Recall,
    Recalled,
    RemoveAddress,
    Request,
    Run,
    Stop,
    StopPlan,
    Upgrade,
    Watch,
    WatchLink,
    WatchUnit,
)

REQUESTS_AT_ONCE: Final = 8
"""The most requests that one event executes. A fork takes milliseconds, and a renewal must not wait."""
QUICK_REQUESTS_AT_ONCE: Final = 256
"""The same limit if the requests of virtual IPs are counted too. Those need no fork."""
ALIVE_INTERVAL: Final = 2.0
"""Seconds between the signs of life that the guard sends while it stops everything."""

BEFORE_SAVE: Final = (Kill, KillCgroup, WithdrawAddress, Freeze, Observe)
"""The effects that do not wait for the record. Every other one does, so that nothing starts unrecorded."""
_REQUESTS: Final = frozenset(REQUESTS)
_WATCHES: Final = {kind.__name__: kind for kind in (Watch, WatchUnit, WatchLink)}


class Mode(Enum):
    SERVING = auto()
    FROZEN = auto()
    """The lease has lapsed in a pause. Requests wait, because a check would fail."""
    STOPPING = auto()
    """The guard stops everything. It drops requests, except for commands that start nothing."""
    CLEAN = auto()
    """The guard has sent Clean, and drops requests until Heard."""


class Guard:
    """Owns this node's resources. Call `start` or `resume` first, and then `handle` for each event."""

    def __init__(self, release: str, build: str = "") -> None:
        self.release = release
        self._build = build
        self.context = context = Context()
        self._stops = Stops(context)
        self._requests = Requests(context, self._stops)
        self._handover = Handover()
        self._disk_log = DiskLog(context)
        self.mode = Mode.SERVING
        self._has_executive = True
        self._is_exiting = self._must_advance = False
        self._reason = ""
        """Why the guard stops everything."""
        self._reported_failures = 0
        self._outlives = False
        """True if the lease lets kept components run on while no executive is connected."""
        self._lease_length = 0.0
        self._expire_at = self._alive_at = inf
        self._pause = AllowPause(0.0)
        self._upgrade: upgrades.PendingUpgrade | None = None
        self._named_units: dict[str, int] = {}
        """The parts of a NameUnits list that have arrived."""
        self._handlers: dict[type, Callable[[Any], object]] = {
            **dict.fromkeys(REQUESTS, self._enqueue),
            # These requests skip the queue, because a guard that answers late is taken for dead.
            Lease: self._on_lease,
            AllowPause: self._on_allow_pause,
            Heard: self._on_heard,
            HandOver: lambda request: self._handover.keep(request.text, context.now),
            NameUnits: self._on_name_units,
            Upgrade: self._on_upgrade,
            Tick: self._on_tick,
            Paused: self._on_paused,
            Connected: self._on_connected,
            Disconnected: self._on_disconnected,
            Shutdown: self._on_shutdown,
            Observed: self._on_observed,
            MountsChanged: self._on_mounts_changed,
            DeviceRead: self._requests.disk_reads.on_read,
            UsersKilled: lambda event: self._disk_log.on_killed(event, has_executive=self._has_executive),
            MountCleared: lambda event: self._disk_log.on_cleared(event, has_executive=self._has_executive),
            ReexecuteFailed: self._on_reexecute_failed,
        }

    def start(self, record: Json, now: float, *, has_executive: bool = True) -> list[Effect]:
        """Release what the record of an earlier guard lists, and the processes that this guard has left."""
        context = self.context
        context.now = now
        self._has_executive = has_executive
        context.named_units = records.member(record, "named_units", dict)
        for resource in records.resources_after_crash(record):
            context.add(resource)
        add_missing_disks(context)
        self._stops.plans = records.plans_from(record)
        leftovers = context.add(
            Processes(component=LEFTOVERS, state=HELD, role=Role.ACTION, is_executed=True)
        )
        self._stops.leftovers = leftovers
        context.emit(AdoptLeftovers(leftovers.id))
        context.is_dirty = True
        self._stop_all("the guard has started")
        return self._settle()

    def handle(self, event: Event, now: float) -> list[Effect]:
        """Handle one event, and return the effects to carry out."""
        context = self.context
        context.now = now
        if type(event) in _REQUESTS:
            offered = self._handover.take(now)
            if isinstance(event, Recall):
                context.send(Recalled(offered, self.release, self._is_busy, self._handover.is_late))
                return self._settle()
        if (handler := self._handlers.get(type(event))) is not None:
            handler(event)
        elif (resource := context.resources.get(event.resource)) is not None:  # type: ignore[union-attr]
            context.deliver(resource, event)
        return self._settle(is_tick=type(event) is Tick)

    @property
    def wake_at(self) -> float:
        """The time of the next Tick, or infinity."""
        if self._must_advance or (self._requests.queue and self.mode is not Mode.FROZEN):
            return self.context.now
        when = min(self.context.next_deadline, self._expire_at, self._alive_at)
        if self._upgrade is not None and self._upgrade.check_at > self.context.now:
            when = min(when, self._upgrade.check_at)
        if self._has_executive:
            return when if self._is_exiting else min(when, self._stops.retry_at)
        exit_at = self._handover.waits_until
        return min(when, exit_at) if exit_at > self.context.now else when

    @property
    def is_finished(self) -> bool:
        """True if the guard's process should exit. The record then tells the next guard what is left."""
        if self._must_advance:
            return False
        if self._is_exiting:
            return not self._is_busy
        return not (self._has_executive or self._is_busy or self.context.now < self._handover.waits_until)

    @property
    def _is_busy(self) -> bool:
        if self.mode is not Mode.STOPPING:
            return bool(self._requests.keys or self._stops) or self._has_dying_command
        retries = self._has_executive and not self._is_exiting
        return retries or self._stops.is_trying or not self._stops.problem

    @property
    def _has_dying_command(self) -> bool:
        """True while a harmless command that has been killed may still exit, and so free its cgroup."""
        now = self.context.now
        commands = (held for held in self.context.resources.values() if isinstance(held, Processes))
        kill_times = (command.killed_at for command in commands if command.is_harmless)
        return any(killed_at <= now < killed_at + HUNG_TIMEOUT for killed_at in kill_times)

    def is_kept(self, number: int) -> bool:
        """Return True if a resource is a service's program, or an action that may leave a server running."""
        resource = self.context.resources.get(number)
        return isinstance(resource, Processes) and resource.role in (Role.SERVICE, Role.ACTION)

    def is_awaited(self, number: int) -> bool:
        """Return True if a resource is a command that has to finish, or processes that are being stopped."""
        resource = self.context.resources.get(number)
        return isinstance(resource, Processes) and resource.is_awaited

    def record(self) -> Json:
        """Return what the next guard must release if this one is killed."""
        resources = records.for_crash(self.context.resources.values())
        plans = (self._stops.plans.get(resource["component"]) for resource in resources)
        return {
            "resources": resources,
            "plans": [list(plan) for plan in plans if plan is not None],
            "named_units": self.context.named_units,
            "release": self.release,
        }

    def _settle(self, *, is_tick: bool = False) -> list[Effect]:
        """Draw the consequences of an event, and return its effects."""
        context = self.context
        requests = self._requests
        while context.events:
            self._route(context.events.popleft())
        if self.mode is Mode.FROZEN and not self._may_freeze():
            self._expire()
        # Advancing looks at every stop, so it is done once for all the events that arrive together.
        self._must_advance = not is_tick and bool(self._stops or self.mode is Mode.STOPPING or self._upgrade)
        if is_tick:
            for component in self._stops.advance():
                requests.on_stopped(component)
            if self.mode is Mode.STOPPING:
                self._report_stop()
        assert not context.events, "a release is answered only by a later event"
        requests.resume()
        if is_tick and self._upgrade is not None:
            if context.effects:  # an upgrade would lose their answers, so it waits for the next tick
                self._must_advance = True
            else:
                self._advance_upgrade(self._upgrade)
        effects, context.effects = context.effects, []
        if context.is_dirty:
            context.is_dirty = False
            ahead_of_save = (*BEFORE_SAVE, AdoptLeftovers)
            waiting = (at for at, effect in enumerate(effects) if not isinstance(effect, ahead_of_save))
            effects.insert(next(waiting, len(effects)), Save())
        return effects

    def _route(self, event: Finished | Hung) -> None:
        if isinstance(event, Hung):
            self._stops.on_hung(event)
        elif event.resource == upgrades.OWNER:
            self._on_upgrade_checked(event)
        elif (resource := self.context.resources.get(event.resource)) is not None:
            self.context.deliver(resource, event)

    def _deliver_to(self, which: Callable[[Resource], bool], event: object) -> None:
        for resource in [held for held in self.context.resources.values() if which(held)]:
            self.context.deliver(resource, event)

    def _on_mounts_changed(self, event: MountsChanged) -> None:
        self._deliver_to(lambda resource: isinstance(resource, FileSystem), event)

    def _on_observed(self, event: Observed) -> None:
        if isinstance(event.report, Ended):
            self._requests.watches.pop(event.report.number, None)
        self.context.send(event.report)

    # Requests and time.

    def _enqueue(self, request: Request) -> None:
        has_room = len(self._requests) < REQUESTS_MAX
        if self.mode in (Mode.SERVING, Mode.FROZEN):
            if has_room:
                self._requests.queue.append(request)
            else:
                self._stop_all(f"more than {REQUESTS_MAX} requests were queued for the guard")
        elif self.mode is Mode.STOPPING and has_room and is_harmless(request):  # a stop can take minutes
            self._requests.queue.append(request)

    def _on_name_units(self, request: NameUnits) -> None:
        context = self.context
        earlier_parts = {} if request.is_first else self._named_units
        self._named_units = earlier_parts | request.services
        if request.is_last and self._named_units != context.named_units:
            context.named_units = self._named_units
            context.is_dirty = True
            units = [unit for unit in context.resources.values() if isinstance(unit, Unit)]
            for unit in units:
                if unit.state is HELD and not (unit.is_plain and unit.cgroup):  # a trigger has no cgroup
                    unit.look_up_again(context)

    def _on_tick(self, event: Tick) -> None:
        context = self.context
        requests = self._requests
        if context.now >= self._expire_at:
            self._expire_at = inf
            relies_on_lease = requests.keys or any(map(_is_leased, context.resources.values()))
            if self.mode is Mode.SERVING and relies_on_lease:
                self._freeze_or_expire()
        context.run_timers()
        if context.now >= self._alive_at:
            self._alive_at = context.now + ALIVE_INTERVAL
            context.send(Alive())
        if context.now >= self._stops.retry_at and self._has_executive and not self._is_exiting:
            self._stops.retry()
        slow = 0
        for _ in range(QUICK_REQUESTS_AT_ONCE):
            if not requests.queue or self.mode is Mode.FROZEN or slow == REQUESTS_AT_ONCE:
                break
            slow += not isinstance(requests.queue[0], AddAddress | RemoveAddress | Keep | StopPlan)
            if context.now >= context.lease and needs_lease(requests.queue[0]):
                self._freeze_or_expire()
            else:
                requests.execute(requests.queue.popleft())

    # The lease.

    def _on_lease(self, request: Lease) -> None:
        self.context.send(Alive())
        self._renew(request)

    def _renew(self, request: Lease) -> None:
        context = self.context
        is_valid = request.until > context.now
        self._handover.is_late &= not is_valid
        if self.mode is Mode.FROZEN and not is_valid:
            return
        context.lease = self._expire_at = request.until
        self._outlives = request.outlives
        self._lease_length = request.until - context.now
        context.emit(RenewAddresses(request.until))
        if self.mode is Mode.FROZEN:
            self.mode = Mode.SERVING
            self._deliver_to(lambda resource: resource.state is FROZEN, Resume())
            context.emit(AnnounceAddresses())

    def _on_paused(self, event: Paused) -> None:
        self.context.resumed_at = event.resumed_at
        if self.mode is Mode.FROZEN:
            self._expire_at = event.resumed_at + self._pause.seconds

    def _on_allow_pause(self, request: AllowPause) -> None:
        self._pause = request
        self._on_paused(Paused(self.context.resumed_at))

    def _may_freeze(self) -> bool:
        """Return True if freezing is as safe as stopping. No signal stops a mount, unit or agent's work."""
        context = self.context
        for resource in context.resources.values():
            if isinstance(resource, Address) and resource.state is STUCK:
                return False
            if not (isinstance(resource, Address | Processes) or self._pause.is_fenced):
                return False
        return context.now < context.resumed_at + self._pause.seconds

    def _freeze_or_expire(self) -> None:
        if self._may_freeze():
            self.mode = Mode.FROZEN
            self._expire_at = self.context.resumed_at + self._pause.seconds
            self._deliver_to(_can_be_frozen, Suspend())
        else:
            self._expire()

    def _expire(self) -> None:
        unleased = [
            request
            for request in self._requests.clear()
            if isinstance(request, Run) and not (request.leased or request.ending)
        ]
        self._stop_all("the lease expired", spares_unleased=True)
        self._alive_at = self.context.now  # a restarted executive does not know when the lease was to end
        self._requests.queue.extend(unleased)

    # Stopping everything.

    def _stop_all(self, reason: str, *, spares_unleased: bool = False) -> None:
        """Stop all components. Clean follows the success, and StopFailed each failure."""
        requests = self._requests
        stops = self._stops
        if self.mode is not Mode.STOPPING:
            self.mode = Mode.STOPPING
            self._alive_at = self.context.now + ALIVE_INTERVAL
            self._reported_failures = self.context.failures
        self._reason = reason
        requests.clear()
        components = requests.components
        if spares_unleased:
            components = [
                component for component in components if any(map(_is_leased, stops.resources(component)))
            ]
        harmless = dict.fromkeys(filter(requests.holds_nothing, components))
        stops.stop_urgently([component for component in components if component not in harmless])
        for component in harmless:
            stops.abandon(component)
        requests.stop_watching()

    def _report_stop(self) -> None:
        context = self.context
        requests = self._requests
        if not self._stops:
            self.mode = Mode.CLEAN
            self._alive_at = inf
            self._stops.retry_at = inf
            for known in (requests.keys, requests.numbers, context.ended, self._stops.plans):
                known.clear()
            assert not any(map(_is_leased, context.resources.values())), "Clean would be a lie"
            context.emit(ResetDropIns())  # not earlier: systemd stops nothing while it reloads
            context.send(Clean(self._reason))
        elif context.failures != self._reported_failures and self._stops.problem:
            self._reported_failures = context.failures
            # The processes that an earlier guard has left may belong to any component.
            if LEFTOVERS not in self._stops:
                for component in self._stops.components:
                    context.send(Held(component, "", 0))
            context.send(self._stops.failure)

    def _on_heard(self, request: Heard) -> None:
        if self.mode is Mode.CLEAN and not self._is_exiting:
            self.mode = Mode.SERVING

    def _on_shutdown(self, event: Shutdown) -> None:
        self._is_exiting = True
        self.context.has_systemd_exited |= event.has_systemd_exited
        self._stop_all(event.reason)

    # Restarts of the executive.

    def _on_disconnected(self, event: Disconnected) -> None:
        """Stop everything except the kept components, which may run until the lease expires."""
        context = self.context
        requests = self._requests
        self._has_executive = False
        self._pause = AllowPause(0.0)
        self._upgrade = None
        self._handover.on_executive_disconnected(context.now)
        may_continue = self._outlives and self.mode is Mode.SERVING and context.now < context.lease
        waiting = requests.clear() if may_continue else []
        for request in waiting:
            is_command_or_watch = isinstance(request, Run | Watch | WatchUnit | WatchLink)
            if not is_command_or_watch and not needs_lease(request):
                requests.execute(request)
        self._stops.forget_requests()
        for resource in context.resources.values():
            if _is_starting(resource):  # the next executive could not understand the answer
                requests.keys.pop(resource.component, None)
        for resource in context.resources.values():
            is_kept = may_continue and resource.component in requests.keys
            keeps_number = is_kept and _reports_end(resource)
            if isinstance(resource, Address | FileSystem | Processes) and not keeps_number:
                resource.number = 0  # the next executive may use the same number
        if not may_continue or not requests.keys:
            self._stop_all("the daemon has exited")
            return
        requests.stop_watching()
        end_resident_checks(context, 0)
        for resource in context.resources.values():
            if isinstance(resource, Processes) and resource.role != Role.SERVICE:
                resource.is_inherited = True
        for component in requests.components:
            if component not in requests.keys and component not in self._stops:
                requests.execute(Stop(0, component, self._stops.plan(component).timeout or DEFAULT_TIMEOUT))

    def _on_connected(self, event: Connected) -> None:
        """Send the inventory to a new executive. During and after `_stop_all` it gets Clean instead."""
        self._has_executive = True
        self._handover.on_executive_connected(self.context.now)
        self._disk_log.on_connected()
        if self.mode is Mode.SERVING:
            for report in self._requests.inventory():
                self.context.send(report)
        else:
            self._stop_all(self._reason)
            self._stops.retry()

    # Upgrades.

    def _on_upgrade(self, request: Upgrade) -> None:
        is_other_build = (request.release, request.build) != (self.release, self._build)
        if is_other_build and self._upgrade is None:
            self._upgrade = upgrades.PendingUpgrade(request, self.context.now)

    def _advance_upgrade(self, upgrade: upgrades.PendingUpgrade) -> None:
        context = self.context
        if self.mode is not Mode.SERVING or upgrade.check or upgrade.is_executing:
            return
        if self._stops or not self._requests.is_idle or not upgrades.can_be_handed_over(context):
            return
        if upgrade.has_time(context, self._lease_length):
            upgrade.is_executing = True
            context.emit(Reexecute(upgrade.request.argv))
        elif context.now >= upgrade.check_at:
            upgrade.check_at = context.now
            check = Processes(
                role=Role.TOOL, owner=upgrades.OWNER, is_leased=False, timeout=upgrades.CHECK_TIMEOUT
            )
            snapshot = Identity(input=json.dumps(self.snapshot()))
            argv = [*upgrade.request.argv, upgrades.CHECK_ARGUMENT]
            upgrade.check = spawn(context, check, argv, {}, snapshot)

    def _on_upgrade_checked(self, event: Finished) -> None:
        if self._upgrade is None or self._upgrade.check != event.command:
            return
        if event.status and not event.timed_out:
            last_line = event.output.rpartition("\n")[2]
            self._cancel_upgrade(last_line or f"it exited with status {event.status}")
        else:
            self._upgrade.on_checked(self.context)

    def _on_reexecute_failed(self, event: ReexecuteFailed) -> None:
        if event.problem:
            self._cancel_upgrade(event.problem)
        elif self._upgrade is not None:
            self._upgrade = upgrades.PendingUpgrade(
                self._upgrade.request, self.context.now + upgrades.RETRY_DELAY
            )

    def _cancel_upgrade(self, problem: str) -> None:
        self._upgrade = None
        advice = "move the services off this node and restart its daemon"
        self.context.log(f"The guard cannot upgrade itself: {problem}. To replace it, {advice}")

    def snapshot(self) -> Json:
        """Return the state from which a new guard continues in this process."""
        context = self.context
        requests = self._requests
        assert self._upgrade is not None
        assert not self._stops
        return {
            "format": upgrades.SNAPSHOT_FORMAT,
            "release": self._upgrade.request.release,
            "resources": records.for_upgrade(context.resources.values()),
            "plans": [list(plan) for plan in self._stops.plans.values()],
            "reports_busy": self._stops.reports_busy,
            "named_units": context.named_units,
            "last_id": context.last_id,
            "lease": [context.lease, self._outlives],
            "pause": list(self._pause),
            "keys": requests.keys,
            "numbers": requests.numbers,
            "ended": {component: list(report) for component, report in context.ended.items()},
            "watches": [[type(watch).__name__, *watch] for watch in requests.watches.values()],
        }

    def resume(self, snapshot: Json, now: float) -> list[Effect]:
        """Continue from the snapshot of the guard that has executed this one. Raises ValueError."""
        context = self.context
        requests = self._requests
        if snapshot["format"] > upgrades.SNAPSHOT_FORMAT:
            raise ValueError("the running guard is newer than the installed one")
        for members in snapshot["resources"]:
            if (resource := records.resource_from(members)) is None:
                raise ValueError(f"the installed guard cannot read the state of {members.get('component')}")
            context.add(resource)
        context.now = now
        context.last_id = snapshot["last_id"]
        context.is_dirty = True
        context.ended = {component: Ended(*report) for component, report in snapshot["ended"].items()}
        self.release = snapshot["release"]
        self._pause = AllowPause(*snapshot["pause"])
        self._stops.plans = records.plans_from(snapshot)
        self._stops.reports_busy = snapshot["reports_busy"]
        requests.keys = dict(snapshot["keys"])
        requests.numbers = dict(snapshot["numbers"])
        context.named_units = records.member(snapshot, "named_units", dict)
        self._renew(Lease(*snapshot["lease"]))
        add_missing_disks(context)
        self._deliver_to(lambda resource: True, Upgraded())
        for kind, *members in snapshot["watches"]:
            watch = requests.watches[members[0]] = _WATCHES[kind](*members)
            context.emit(Observe(watch, is_repeated=True))
        context.send(Recalled("", self.release, is_busy=True))
        context.log(f"The guard has upgraded itself to release {self.release}")
        return self._settle()


def _is_leased(resource: Resource) -> bool:
    return not isinstance(resource, Processes) or resource.is_leased


def _is_starting(resource: Resource) -> bool:
    is_requested = isinstance(resource, Address | FileSystem | Processes) and _reports_end(resource)
    return is_requested and resource.state is ACQUIRING


def _reports_end(resource: Resource) -> bool:
    return not isinstance(resource, Processes) or resource.role == Role.SERVICE


def _can_be_frozen(resource: Resource) -> bool:
    """Return True for what a pause suspends. A mount's server stays, because a stop would need it."""
    return isinstance(resource, Address | Processes) and _is_leased(resource) and resource.ends_at_once
