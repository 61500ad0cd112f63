"""The guard of a simulated node, with the processes, addresses and mounts that it holds.

The guard is independent of the executive. If the executive crashes or pauses, the guard still stops
everything when the lease expires. A restarted executive re-adopts what the guard has kept.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Set
from typing import Final, Protocol

from aisexec.config.types.cluster import START_UNIT
from aisexec.services.base.programs import (
    DECLARED_TIMEOUT,
    HANDOVER_TIMEOUT,
    RELEASE_WITHOUT_HANDOVER,
    STOPPER,
    UNKNOWN_STATUS,
    Addressed,
    Clean,
    Command,
    Ended,
    GuardLost,
    Held,
    Mount,
    Mounted,
    ProgramEvent,
    Ran,
    Resumed,
    Started,
    StopFailed,
    Stopped,
    Watched,
)
from aisexec.services.failover.amf.drivers.process import NO_OPERATION
from aisexec.services.failover.amf.drivers.systemd import UNIT_NOT_RUNNING
from aisexec.services.fencing.fence_agents import UNFENCING
from aisexec.version import VERSION
from aisexec_tools.sim.cluster.agents import SimulatedAgents, is_agent_action
from aisexec_tools.sim.cluster.fence_devices import FENCE_COMPONENTS, Action, FenceDevices
from aisexec_tools.sim.cluster.freezer import SimulatedFreezer
from aisexec_tools.sim.cluster.history import Incarnation, Notified, Record
from aisexec_tools.sim.cluster.machine import SimulatedMachine
from aisexec_tools.sim.cluster.node_health import NodeHealth
from aisexec_tools.sim.cluster.notifier import NOTIFIER_COMPONENTS, SimulatedNotifier

REACTION: Final = 0.005
"""Seconds between a request to the guard and its result."""

MOMENT: Final = 1e-6
"""A duration shorter than the gap between any two simulated events."""

ENDING: Final = 0.1
"""Seconds that the guard takes to stop everything."""

RESTARTING: Final = 0.3
"""Seconds between the exit of an executive and the start of the next."""

KILLED: Final = -9

IN_MAINTENANCE: Final = "in maintenance"
"""Marks the record of a component that was stopped although its node was in maintenance.

The time at which the stop began follows it.
"""

MAINTENANCE_GRACE_TIME: Final = 1.0
"""Seconds that an executive gets to finish a stop after it has learnt of maintenance."""

SA_AWARE_COMMAND: Final = "/bin/member"
"""The command of an SA-aware component. Starting it launches a simulated client that registers."""

RUN_CONTAINER: Final = ("/bin/container", "run")
STOP_CONTAINER: Final = ("/bin/container", "stop")
"""The commands of a workload that outlives its process. Only its stop command or a power loss ends it."""


class World(Protocol):
    """The part of the simulated network that the guard uses."""

    now: float

    fence_devices: FenceDevices

    def record(self, record: Record) -> None: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...


class Executive(Protocol):
    """The part of the node's current or latest executive that the guard uses."""

    def update_maintenance(self) -> None: ...


class Clients(Protocol):
    """The simulated clients of the node."""

    def launch(self, component: str) -> None:
        """Start a client that acts for this component."""

    def hang_up(self, component: str) -> None:
        """Disconnect the client of a component that has stopped."""


class Node(Protocol):
    """The part of the simulated node that the guard uses."""

    incarnation: Incarnation
    powered: bool
    machine: SimulatedMachine

    @property
    def executive(self) -> Executive: ...
    @property
    def world(self) -> World: ...
    def common(self, at: float) -> float: ...
    def program_event(self, event: ProgramEvent, incarnation: Incarnation) -> None: ...
    @property
    def clients(self) -> Clients: ...
    def carry_out(self) -> None: ...
    def start(self) -> None: ...
    def leave(self) -> None: ...
    def end(self, how: str) -> None: ...


class SimulatedPrograms:
    """Implements `Programs` for a simulated node, and records "runs" and "ended" for each component."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._held: dict[str, int] = {}
        """The running components, with the number of the request that started each process, or else 0."""
        self._faults: dict[tuple[str, str], float] = {}
        """The end time of each injected fault, by kind of fault and service."""
        self._until = self._requested_until = float("-inf")
        """The lease end that the guard enforces, and the latest that the executive has sent."""
        self._owner: Incarnation | None = None
        self._awaits_heard = False
        """True until the executive has read `Clean`. Meanwhile the guard drops its requests."""
        self._agents = SimulatedAgents(self)
        self._freezer = SimulatedFreezer(self._held, self._record)
        self.health = NodeHealth(lambda event: self._soon(lambda: self._emit(event)))
        self._notifier = SimulatedNotifier(self.later, self._record, self._emit)
        self._kept: dict[str, Held] = {}
        """The components that may keep running without an executive, as the next one will be told of them."""
        self._outlives = False
        """True if the components in `_kept` may survive the executive's exit."""
        self._leaves_running = False
        self._handed_over, self._handed_over_at = "", 0.0
        self._late_at, self._is_late = float("inf"), False
        self.release = VERSION
        self.by_systemd: dict[str, bool] = {}
        """The systemd units that were started at boot, and whether each can be stopped."""
        self._fence_commands: dict[int, str] = {}
        """The component of each fence command that is running, by request number."""
        self._unit_watches: dict[str, int] = {}
        """The request number of each watch on a systemd unit, by component."""
        self._units: set[str] = set()
        """The components that are systemd units."""
        self._dead: dict[str, tuple[int, int]] = {}
        """The request number and exit status of each process that has exited by itself."""
        self._maintained_since: float | None = None
        """The time when maintenance began on this node, or None outside maintenance."""
        self._ending_since: dict[str, float] = {}
        """The time when each service began to stop, unless it has been started since."""
        self._stop_timeouts: dict[str, float] = {}
        """The timeout that each stop action or stop command has been recorded with."""
        self.containers: set[str] = set()
        """The components whose container runs, whether or not the guard holds its client."""
        self._container_stops: set[str] = set()
        """The components for which the guard knows the command that stops the container."""
        self._lingering: dict[str, object] = {}
        """The agents that are still stopping since the lease has expired, each with a token for its timer."""
        self._failed_stops: set[str] = set()
        """Those of them whose stop has failed at least once."""
        self._by_force = False
        """True while components are stopped by a crash or power loss rather than by a decision."""

    @property
    def any(self) -> bool:
        """True if any component runs."""
        return bool(self._held)

    @property
    def has_failed_stop(self) -> bool:
        """True from a `StopFailed` until the agent has stopped."""
        return bool(self._failed_stops)

    @property
    def is_off(self) -> bool:
        """True if the machine is powered off."""
        return not self._node.powered

    def runs(self, component: str) -> bool:
        """Return True if a component runs, or its address or file system is in place."""
        return component in self._held

    def by_agent(self, component: str) -> bool:
        """Return True if an OCF agent has started the component."""
        return component in self._agents.started

    # Fault injection.

    def inject(self, what: str, service: str, seconds: float) -> None:
        """Inject a fault into a service for `seconds`.

        With "fail" its processes exit at once, with "ill" its checks fail, and with "stuck" it cannot be
        stopped. When the lease expires, an agent needs its whole stop timeout with "slow", and fails to stop
        with "wedged".
        """
        self._faults[what, service] = self._node.world.now + seconds

    def kill(self, service: str, step: str = "") -> None:
        """Kill the processes of a service, or only that of one step."""
        for component, number in list(self._held.items()):
            if _service(component) != service or f"safComp={step}" not in component:
                continue
            if number:
                self._died(component, number, KILLED)
            elif self.by_agent(component):
                self._record_end(component, "by itself")  # the agent's next monitor notices
            elif component in self._units:
                self._record_end(component, "by itself")
                self._report_unit_exit(component)

    def _report_unit_exit(self, component: str) -> None:
        if component in self._unit_watches and component not in self._held:
            self._emit(Ended(self._unit_watches.pop(component), UNKNOWN_STATUS, "has ended"))

    def start_by_hand(self, component: str) -> None:
        """Start a component as an operator would, without the executive."""
        self._record_start(component, 0)

    def has_fault(self, what: str, component: str) -> bool:
        """Return True if this fault is currently injected into the component's service."""
        return self._faults.get((what, _service(component)), 0.0) > self._node.world.now

    def end(self, component: str, status: int) -> None:
        """Let a component's process exit with `status`, if it runs on this node."""
        if number := self._held.get(component):
            self._died(component, number, status)

    def break_fence_devices(self, how: str, seconds: float) -> None:
        """Set `fails` or `lies` on the fence devices for `seconds`."""
        fence_devices = self._node.world.fence_devices
        setattr(fence_devices, how, True)
        fence_devices.was_broken = True
        self._node.world.later(seconds, lambda: setattr(fence_devices, how, False))

    def set_maintenance(self, nodes: Set[int], *, known_to_all: bool) -> None:
        """Track the executive's view of maintenance, which begins once the other nodes know of it too."""
        held = not nodes.isdisjoint((0, self._node.incarnation[0]))
        if held is (self._maintained_since is None) and (known_to_all or not held):
            self._maintained_since = self._node.world.now if held else None

    def _may_end(self, component: str) -> bool:
        """Return True if the node is not in maintenance, or if the stop began before maintenance did."""
        self._node.executive.update_maintenance()
        if self._maintained_since is None or self._by_force:
            return True
        return self._stop_began_at(component) < self._maintained_since + MAINTENANCE_GRACE_TIME

    def _stop_began_at(self, component: str) -> float:
        return self._ending_since.get(_service(component), self._node.world.now)

    def _begin_to_end(self, component: str) -> None:
        self._ending_since.setdefault(_service(component), self._node.world.now)

    def later(self, seconds: float, action: Callable[[], None]) -> None:
        """Run an action after `seconds`, unless the executive has restarted by then."""
        incarnation = self._node.incarnation

        def act() -> None:
            if self._node.incarnation == incarnation:
                action()
                self._node.carry_out()

        self._node.world.later(seconds, act)

    def pause(self) -> None:
        """Pause the guard and the components together with their machine. The clocks keep running."""
        self._freezer.is_paused = True
        self._freezer.freeze()

    def resume(self) -> None:
        self._freezer.is_paused, self._freezer.resumed_at = False, self._node.world.now
        self._hold_until(self._until)

    def kill_guard(self) -> None:
        """Kill the guard. Its successor stops everything before it accepts requests."""
        self._notifier.kill()
        self._kept.clear()
        self._handed_over = ""
        self._by_force = True
        if self._owner is not None:
            self._emit(GuardLost())
            self._begin("its guard was killed")
        else:
            self._end_all()
            self._by_force = False

    # Starts and exits of the executive.

    def restart(self, how: str) -> None:
        """Restart the executive at once: after a crash if `how` is "kill", otherwise as in an upgrade."""

        def restart() -> None:
            if how == "kill":
                self._node.end("crash")
                self._node.world.later(RESTARTING, self._node.start)
            else:
                self._node.machine.is_restarting = True
                self._node.leave()
                self._node.start()

        self._node.world.later(0.0, restart)

    def on_executive_started(self) -> None:
        """Connect a new executive, which can make requests once everything that was not kept has stopped."""
        self._requested_until = float("-inf")
        self._node.machine.is_restarting, self._node.machine.has_earlier_guard = False, self.any
        is_in_time = self._node.world.now < self._handed_over_at + HANDOVER_TIMEOUT
        self._node.machine.handed_over, self._handed_over = self._handed_over if is_in_time else "", ""
        self._is_late |= self._node.world.now >= self._late_at and self.release != RELEASE_WITHOUT_HANDOVER
        self._begin("it begins")

    def _begin(self, why: str) -> None:
        incarnation, self._owner = self._node.incarnation, None

        def begin() -> None:
            if self._node.incarnation != incarnation or self._owner is not None:
                return
            self._owner = incarnation
            if self._kept:
                self._resume()
                return
            if self._lingering and not self._by_force:  # Clean follows when the last stop has succeeded
                self._hold_until(self._requested_until)
                return
            self._end_all()
            self._by_force = False
            self._hold_until(self._requested_until)
            self._emit(Clean(why))

        self._node.world.later(ENDING, begin)

    def _resume(self) -> None:
        """Report the kept components to a new executive, followed by the exits of those that have died."""
        others = (Held(component, "", 0) for component in self._held.keys() - self._kept.keys())
        dead = [Ended(*self._dead[component], "") for component in self._kept if component in self._dead]
        self._emit(Resumed((*self._kept.values(), *sorted(others)), self._is_late))
        for event in dead:
            self._emit(event)

    def on_executive_exited(self, how: str) -> None:
        """Handle the executive's exit. `how` is as in its history record; "lost" means a power loss."""
        self._owner, self._awaits_heard = None, False
        self._late_at = self._node.world.now + HANDOVER_TIMEOUT
        self._notifier.kill()
        self._unit_watches.clear()
        self.allow_pause(0.0)
        self.health.forget_watches()
        if how == "leave" and not self._leaves_running:
            self._outlives = False
        self._leaves_running = False
        if how == "lost" or not self._outlives:
            self._kept.clear()
        if how == "lost":
            self._by_force, self._handed_over = True, ""
            for component in sorted(self.containers):
                self._stop_container(component)
            self._end_all()
            self._by_force, self._maintained_since = False, None
        else:
            self._node.world.later(ENDING / 2, self._end_orphans)

    def _end_orphans(self) -> None:
        if self._owner is None:
            # The executive's exit does not make a failing stop succeed. The next one is told of the agent.
            stuck = (one for one in self._held if self.by_agent(one) and self.has_fault("stuck", one))
            self._end_all({*self._kept, *self._lingering, *(stuck if self._kept else ())})

    def _end_all(self, kept: Container[str] = ()) -> None:
        if not kept:
            self._freezer.forget()
        for component in reversed(list(self._held)):  # the users of a file system stop before it is unmounted
            if component not in kept:
                self._record_end(component)

    def _emit(self, event: ProgramEvent) -> None:
        if self._owner is not None:
            self._awaits_heard |= isinstance(event, Clean)
            self._node.program_event(event, self._owner)

    def on_read(self, event: ProgramEvent) -> None:
        """Note that the executive has read an event. It acknowledges `Clean` at once."""
        self._awaits_heard &= not isinstance(event, Clean)

    def _soon(self, action: Callable[[], None]) -> None:
        if self._awaits_heard:
            return
        incarnation = self._owner

        def act() -> None:
            if self._freezer.is_frozen:
                self._freezer.deferred.append(act)
            elif incarnation is not None and self._owner == incarnation and not self._lingering:
                action()

        self._node.world.later(REACTION, act)

    # The `Programs` interface.

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        if component.startswith(FENCE_COMPONENTS):
            self._fence(number, component, command, timeout)
            return
        if component.startswith(NOTIFIER_COMPONENTS):
            if self._owner is not None:
                self._notifier.run(number, component, command, timeout)
            return
        if command.ending:
            self._freezer.unfreezable.add(component)
        self._note_ending(component, command)

        def run() -> None:
            if (answer := self.health.answer(component, command.argv)) is not None:
                self._emit(Ran(number, answer[0], False, answer[1]))
                return
            if command.argv[:1] == ("systemctl",) and (
                asked := self._ask_systemd(component, command.argv)
            ) is not None:
                self._emit(Ran(number, *asked))
                return
            if is_agent_action(command):
                status, output = self._agents.act(component, command)
                self._emit(Ran(number, status, False, output))
                return
            is_allowed = not command.leased or self._node.world.now < self._until
            if command.argv == STOP_CONTAINER and is_allowed:
                self._stop_container(component.removeprefix("copies="))
            is_cleanup_step = command.last and command.ending[0] not in (STOPPER, *NO_OPERATION)
            if command.keeps or is_cleanup_step:
                self._record_start(component, 0)
            if command.argv[:2] == START_UNIT:
                self._units.add(component)
            self._emit(Ran(number, 1 if self.has_fault("ill", component) else 0, False, ""))

        self._soon(run)

    def _note_ending(self, component: str, command: Command) -> None:
        if not command.ending:
            return
        if DECLARED_TIMEOUT in command.env:
            self._stop_timeouts[component] = int(command.env[DECLARED_TIMEOUT]) / 1000
        self._container_stops.discard(component)
        if command.ending == (STOPPER, *STOP_CONTAINER):
            self._container_stops.add(component)

    def _stop_container(self, component: str) -> None:
        """End a container. If the guard holds its client, the end is recorded with that of the client."""
        if component in self.containers and component not in self._held:
            self._record("ended", component)
        self.containers.discard(component)

    def _ask_systemd(self, component: str, argv: tuple[str, ...]) -> tuple[int, bool, str] | None:
        """Answer a systemctl query, or a stop of a unit started at boot. Return None for other commands."""
        if argv[1] == "is-active":
            return 0 if component in self._held else UNIT_NOT_RUNNING[0], False, ""
        if argv[1] == "show":
            states = ("active" if name in self.by_systemd else "inactive" for name in argv[4:])
            return 0, False, "\n\n".join(states)
        if argv[1] == "stop" and argv[-1] in self.by_systemd:
            if not self.by_systemd[argv[-1]]:
                return 1, False, "it does not end"
            del self.by_systemd[argv[-1]]
            return 0, False, ""
        return None

    def _fence(self, number: int, component: str, command: Command, timeout: float) -> None:
        fence_devices, incarnation = self._node.world.fence_devices, self._owner
        seconds, output = fence_devices.begin(command)
        late = seconds >= timeout
        self._fence_commands[number] = component

        def switch() -> None:
            is_killed = self._fence_commands.pop(number, None) is None
            if is_killed or incarnation is None or self._owner != incarnation:
                return
            caller = self._node.incarnation[0]
            status = KILLED if late else 0 if output else fence_devices.switch(command, caller)
            agent, name, action, _ = Action.of(command)
            if agent in UNFENCING and action != "status" and status == 0:
                nodeid = fence_devices.nodeid_of(name)
                if (nodeid in fence_devices.registered) is (action == "on"):  # the device may lie
                    self._record(f"disk {action}", str(nodeid))
            self._emit(Ran(number, status, late, output))

        self._node.world.later(min(seconds, timeout), switch)

    def start(self, number: int, component: str, command: Command) -> None:
        def start() -> None:
            self._record_start(component, number)
            if command.argv == RUN_CONTAINER and component in self._held:
                self.containers.add(component)
            self._emit(Started(number, ""))
            if command.argv[0] == SA_AWARE_COMMAND and component in self._held:
                self._node.clients.launch(component)
            if self.has_fault("fail", component):
                self._died(component, number, 1)

        self._soon(start)

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        self._fence_commands = {n: name for n, name in self._fence_commands.items() if name != component}
        self._begin_to_end(component)

        def stop() -> None:
            if self.has_fault("stuck", component):
                self._emit(Stopped(number, "it does not end"))
                return
            self._record_end(component)
            self._emit(Stopped(number, ""))

        self._soon(stop)

    def plan_stop(self, plan: object) -> None: ...

    def watch(self, number: int, component: str, pid: int, depth: int) -> None: ...

    def watch_link(self, number: int, address: str, device: str) -> None:
        self.health.watch_link(number, address, device)

    def unwatch(self, number: int) -> None:
        self.health.unwatch(number)
        watches = self._unit_watches.items()
        self._unit_watches = {component: other for component, other in watches if other != number}

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        def watched() -> None:
            self._unit_watches[component] = number
            self._emit(Watched(number, ""))
            self._report_unit_exit(component)

        self._soon(watched)

    def add_address(
        self, number: int, component: str, address: str, device: str, *, probes: bool = True
    ) -> None:
        def add() -> None:
            self._record_start(component, 0)
            self._emit(Addressed(number, ""))

        self._soon(add)

    def remove_address(self, number: int, component: str, address: str) -> None:
        self._begin_to_end(component)

        def remove() -> None:
            self._record_end(component)
            self._emit(Addressed(number, ""))

        self._soon(remove)

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        self._freezer.unfreezable.add(component)

        def mounted() -> None:
            self._record_start(component, 0)
            self._emit(Mounted(number, ""))

        self._soon(mounted)

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        self._begin_to_end(component)

        def unmounted() -> None:
            if self.has_fault("busy", component):
                self._emit(Mounted(number, f"{directory} is used by bash"))
                return
            self._record_end(component)
            self._emit(Mounted(number, ""))

        self._soon(unmounted)

    def announce(self) -> None: ...

    def keep(self, component: str, key: str) -> None:
        if self._owner is not None:
            number = self._held.get(component, self._dead.get(component, (0, 0))[0])
            self._kept[component] = Held(component, key, number)
            if not key:
                self._begin_to_end(component)  # the stop may begin with notifying the other replicas
                del self._kept[component]

    def allow_pause(self, seconds: float, *, is_fenced: bool = False) -> None:
        freezer = self._freezer
        freezer.seconds, freezer.is_fenced = seconds, is_fenced
        if freezer.is_frozen and not freezer.is_paused and not freezer.may_freeze(self._node.world.now):
            self._lease_over(self._until)

    def leave_running(self) -> None:
        self._leaves_running = True

    def hand_over(self, text: str) -> None:
        if self.release != RELEASE_WITHOUT_HANDOVER:
            self._handed_over, self._handed_over_at = text, self._node.world.now

    def guard_release(self) -> str:
        return self.release

    def lease(self, until: float, *, outlives: bool = False) -> None:
        self._requested_until, self._outlives = self._node.common(until), outlives
        self._is_late &= self._requested_until <= self._node.world.now
        if self._owner is not None:
            self._hold_until(self._requested_until)

    def _hold_until(self, until: float) -> None:
        self._until = until
        if until > self._node.world.now:
            self._freezer.thaw()
        self._node.world.later(max(0.0, until - self._node.world.now), lambda: self._lease_over(until))

    def _lease_over(self, until: float) -> None:
        freezer, now = self._freezer, self._node.world.now
        if until != self._until or freezer.is_paused or self._lingering:
            return
        if not (self._held or self._kept):
            freezer.thaw()
        elif freezer.may_freeze(now):
            freezer.freeze()
            self._node.world.later(freezer.deadline - now + MOMENT, lambda: self._lease_over(until))
        else:
            freezer.forget()
            self._kept.clear()
            for component in sorted(self._held.keys() & self._stop_timeouts.keys()):
                if self.has_fault("slow", component) or self.has_fault("wedged", component):
                    token = self._lingering[component] = object()
                    self._begin_to_end(component)
                    self._linger(component, token)
            self._end_all(self._lingering)
            if not self._lingering:
                self._emit(Clean("the lease is over"))

    def _linger(self, component: str, token: object) -> None:
        """Let an agent's stop take its whole timeout. Meanwhile the guard drops requests."""

        def on_timeout() -> None:
            if self._lingering.get(component) is not token:
                return
            if self.has_fault("wedged", component):
                self._failed_stops.add(component)
                self._emit(StopFailed(f"{component} cannot be stopped"))
                self._linger(component, token)
                return
            self._record_end(component)
            if not self._lingering:
                self._emit(Clean("the lease is over"))

        self._node.world.later(self._stop_timeouts[component], on_timeout)

    # Recording what happens to components.

    def start_resource(self, component: str) -> None:
        """Start an agent's resource, and the client through which the agent sets its score."""
        self._record_start(component, 0)
        if component in self._held:
            self._node.clients.launch(component)

    def launch_agent_client(self, component: str) -> None:
        """Let an agent set its score again, for an executive that may have lost it."""
        self._node.clients.launch(component)

    def record_role(self, what: str, component: str) -> None:
        """Record that an agent has promoted or demoted its resource."""
        self._record(what, component)

    def _record_start(self, component: str, number: int) -> None:
        if self._until <= self._node.world.now:
            self._kept.clear()
            self._emit(Clean("the lease is over"))
            return
        self._held[component] = number
        self._dead.pop(component, None)
        service, asked = _service(component), self._node.world.now - REACTION
        # otherwise a stop is already following this start
        if self._ending_since.get(service, asked) < asked - MOMENT:
            del self._ending_since[service]
        self._record("runs", component)

    def _record_end(self, component: str, *how: str) -> None:
        if how and component in self._lingering:
            return  # the stop action is still running
        self._lingering.pop(component, None)
        self._failed_stops.discard(component)
        if how or component in self._container_stops:
            self.containers.discard(component)
        if self._held.pop(component, None) is not None and component not in self.containers:
            if not how and not self._may_end(component):
                how = IN_MAINTENANCE, repr(self._stop_began_at(component))
            self._agents.on_stopped(component)
            self._record("ended", component, *how)
            self._node.clients.hang_up(component)

    def _died(self, component: str, number: int, status: int) -> None:
        self._record_end(component, "by itself")
        self._dead[component] = number, status
        self._emit(Ended(number, status, ""))

    def _record(self, what: str, component: str, *how: str) -> None:
        node = self._node
        node.world.record(Notified(node.world.now, node.incarnation, 0, what, (component, *how)))


def _service(component: str) -> str:
    """Return the service of a component, which is the last part of its DN."""
    return component.rpartition("=")[2]
