"""The guard of a rehearsed node, whose services take realistic times to start, stop and answer checks."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from aisexec.config.types.cluster import Component, Kind
from aisexec.services.base.programs import Command, Mount, Mounted, Ran, Started, Stopped
from aisexec.services.failover.amf.drivers.ocf import NOT_RUNNING
from aisexec.services.failover.amf.drivers.systemd import UNIT_NOT_RUNNING
from aisexec.services.fencing.fence_agents import IS_OFF, IS_ON, UNFENCING
from aisexec_tools.sim.cluster.fence_devices import FAILED, FENCE_COMPONENTS, Action
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.cluster.programs import KILLED, REACTION, SimulatedPrograms

CHECK_TIME: Final = 0.05
"""Seconds that a check takes."""
FENCE_TIME: Final = 2.0
"""Seconds that fencing a node takes."""
KDUMP_TIME: Final = 60.0
"""Seconds for which fence_kdump waits by default. No rehearsed failure leads to a crash dump."""
REFUSAL_TIME: Final = 0.5
"""Seconds after which a process exits on a node where it cannot run."""
ADDRESS_TIME: Final = 0.125
"""Seconds that the guard probes whether another host has an address."""
MOUNT_TIME: Final = 0.2
ASKS_SYSTEMD: Final = ("systemctl", "is-active")
"""The check that asks systemd, which detects a dead process but not a hung one."""
AWAKE_TIME: Final = 0.05
"""Seconds until a resumed machine notices how much time has passed."""


@dataclass
class Behaviour:
    """The current behaviour of a service's processes on all nodes."""

    start: float = 1.0
    """Seconds from the start of a process until it serves requests."""
    stop: float = 1.0
    """Seconds that a process takes to stop."""
    answer: float = CHECK_TIME
    """Seconds that a check takes."""
    refuses: set[int] = field(default_factory=set)
    """The nodes on which the processes exit at once, as if a prerequisite were missing."""


class World(Protocol):
    """The part of the rehearsed cluster that its guards use."""

    def service_of(self, component: str) -> str: ...
    def behaviour(self, component: str) -> Behaviour: ...
    def changed(self) -> None:
        """Re-evaluate which services users can reach."""

    def fence(self, nodeid: int, target: str, agent: str) -> bool:
        """Fence `target` on behalf of a node. Return False if that node cannot reach the fence device."""

    def reaches_fence_device(self, nodeid: int, target: str, agent: str) -> bool: ...

    def is_on(self, target: str) -> bool: ...


class RehearsedPrograms(SimulatedPrograms):
    """The guard of one rehearsed node."""

    def __init__(self, node: Node, stage: World, components: Mapping[str, Component]) -> None:
        super().__init__(node)
        self._machine = node
        self._stage = stage
        self._components = components
        self._ready: dict[str, float] = {}
        """The time from which each started component serves requests."""
        self._hung: set[str] = set()
        self._dies = False
        """True during a power loss, when components vanish without stopping."""

    def works(self, component: str) -> bool:
        """Return True if the component would answer a user's request."""
        ready = self._ready.get(component, 0.0) <= self._machine.world.now + 1e-9
        return self.runs(component) and ready and component not in self._hung

    def hang(self, service: str) -> None:
        """Make a service's running processes hang until they are restarted."""
        self._hung.update(self._programs_of(service))
        self._stage.changed()

    def die(self, service: str) -> None:
        """Kill a service's processes. Only a check or systemd notices those that a command started."""
        for component in self._programs_of(service):
            if number := self._held[component]:
                self._died(component, number, KILLED)
            else:
                self._record_end(component, "by itself")
                self._report_unit_exit(component)

    def _programs_of(self, service: str) -> list[str]:
        held = [one for one in self._held if self._is_program(one)]
        return [one for one in held if self._stage.service_of(one) == service]

    def _is_program(self, component: str) -> bool:
        kind = self._components[component].kind if component in self._components else Kind.EXTERNAL
        return kind in (Kind.PROGRAM, Kind.COMMANDS, Kind.AGENT)

    # Starting.

    def start(self, number: int, component: str, command: Command) -> None:
        """Start a process, which exists at once and serves requests after its start time."""

        def start() -> None:
            behaviour = self._stage.behaviour(component)
            self._begins(component, behaviour.start)
            self._record_start(component, number)
            self._emit(Started(number, ""))
            if self._components[component].aware:
                self.later(behaviour.start, lambda: self._node.clients.launch(component))
            if self._machine.nodeid in behaviour.refuses:
                self._after(REFUSAL_TIME, lambda: self._refused(number, component))

        self._soon(start)

    def _refused(self, number: int, component: str) -> None:
        if self._held.get(component) == number:
            self._died(component, number, 1)

    def _begins(self, component: str, seconds: float) -> None:
        self._hung.discard(component)
        self._ready[component] = self._machine.world.now + seconds
        self._after(seconds, self._stage.changed)

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """Simulate a command from amf.conf, an agent's action or a fence command."""
        if component.startswith(FENCE_COMPONENTS):
            self._switch(number, component, command, timeout)
            return
        if component.startswith("metadata="):  # rehearsed agents have none, so default timeouts apply
            self._note(number, component, command)
            return
        if component not in self._components:  # the search for strays finds nothing
            super().run(number, component, command, timeout)
            return
        self._note_ending(component, command)
        about, argv = self._components[component], command.argv
        behaviour = self._stage.behaviour(component)
        if argv[:1] == ("env",):  # an agent's start or stop
            argv = tuple(word for word in argv[1:] if "=" not in word.partition("/")[0])
        if argv == about.instantiate:
            self._begin_by_command(number, component, behaviour, timeout)
        elif about.check is not None and argv == about.check.argv:
            self._check(number, component, behaviour, timeout)
        elif argv == about.terminate:
            seconds = behaviour.stop if self.runs(component) else CHECK_TIME
            self._end_by_command(number, component, seconds, timeout)
        elif argv == about.cleanup:
            self._end_by_command(number, component, CHECK_TIME, timeout)
        else:
            self._note(number, component, command)

    def _note(self, number: int, component: str, command: Command) -> None:
        def ran() -> None:
            if command.last and self._components[component].kind is not Kind.PROGRAM:
                self._record_start(component, 0)
            self._emit(Ran(number, 0, False, ""))

        self._soon(ran)

    def _begin_by_command(self, number: int, component: str, behaviour: Behaviour, timeout: float) -> None:
        late, refused = behaviour.start >= timeout, self._machine.nodeid in behaviour.refuses
        seconds = REFUSAL_TIME if refused else min(behaviour.start, timeout)

        def begun() -> None:
            if late and not refused:
                self._record_end(component)
            self._emit(Ran(number, KILLED if late else int(refused), late and not refused, ""))

        self._soon(lambda: self._record_start(component, 0))
        self._begins(component, seconds if not refused else float("inf"))
        self._after(seconds, begun)

    def _end_by_command(self, number: int, component: str, seconds: float, timeout: float) -> None:
        """Simulate a stop command. A supervised process keeps running until `stop` is called."""
        late = seconds >= timeout
        self._ready[component] = float("inf")
        self._stage.changed()

        def ended() -> None:
            if not late and self._components[component].kind not in (Kind.CLEANUP, Kind.PROGRAM):
                self._record_end(component)
            self._emit(Ran(number, KILLED if late else 0, late, ""))

        self._after(min(seconds, timeout), ended)

    def _check(self, number: int, component: str, behaviour: Behaviour, timeout: float) -> None:
        about = self._components[component]
        kind, check = about.kind, about.check
        sees = check is None or check.argv[:2] != ASKS_SYSTEMD
        silent = component in self._hung and sees
        late = silent or behaviour.answer >= timeout

        def answered() -> None:
            runs = self.runs(component)
            well = runs and (self.works(component) or not sees)
            status = 0 if well else 1
            if not runs and (kind is Kind.AGENT or not sees):
                status = NOT_RUNNING if kind is Kind.AGENT else UNIT_NOT_RUNNING[0]
            self._emit(Ran(number, KILLED if late else status, late, ""))

        self._after(timeout if late else behaviour.answer, answered)

    def _after(self, seconds: float, action: Callable[[], object]) -> None:
        """Run an action after `seconds`, unless the executive has exited by then."""
        owner = self._owner

        def act() -> None:
            if owner is not None and self._owner == owner:
                action()
                self._node.carry_out()

        self._node.world.later(max(seconds, REACTION), act)

    # Stopping.

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        """Stop a component. A process is killed after the timeout, whereas an agent's stop fails."""
        kind = self._components[component].kind if component in self._components else Kind.PROGRAM
        seconds = self._stage.behaviour(component).stop if self.runs(component) and not asked else 0.0
        late = seconds >= timeout
        is_wedged = self.has_fault("wedged", component) and self.runs(component)
        if is_wedged if kind is Kind.AGENT else component in self._hung:
            seconds, late = timeout, True

        def stopped() -> None:
            if late and kind is Kind.AGENT:
                self._emit(Stopped(number, "its stop takes too long"))
                return
            self._record_end(component)
            self._emit(Stopped(number, ""))

        self._ready[component] = float("inf")
        self._stage.changed()
        self._after(min(seconds, timeout), stopped)

    def add_address(
        self, number: int, component: str, address: str, device: str, *, probes: bool = True
    ) -> None:
        """Add an address after the time it takes to probe for a duplicate."""
        self._after(
            ADDRESS_TIME if probes else 0.0,
            lambda: super(RehearsedPrograms, self).add_address(number, component, address, device),
        )

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        """Mount a file system after MOUNT_TIME."""

        def mounted() -> None:
            self._record_start(component, 0)
            self._emit(Mounted(number, ""))

        self._after(MOUNT_TIME, mounted)

    def on_executive_exited(self, how: str) -> None:
        self._dies = how == "lost"
        super().on_executive_exited(how)
        self._dies = False

    def _end_all(self, kept: Container[str] = ()) -> None:
        """Kill all components at once, except that an agent's stop takes its usual time, over retries."""
        for component in reversed([one for one in self._held if one not in kept]):
            about = self._components.get(component)
            seconds = self._stage.behaviour(component).stop
            if about is None or about.kind is not Kind.AGENT or self._dies or seconds <= REACTION:
                self._record_end(component)
                continue
            self._ready[component] = float("inf")
            self._node.world.later(seconds, partial(self._ended_late, component, self._held[component]))
        self._stage.changed()

    def _ended_late(self, component: str, begun: int) -> None:
        if self._ready.get(component) == float("inf") and self._held.get(component) == begun:
            self._record_end(component)

    def _lease_over(self, until: float) -> None:
        """Enforce the end of the lease, but not while the machine is paused."""
        if self._machine.paused:
            self._node.world.later(AWAKE_TIME, lambda: self._lease_over(until))
        else:
            super()._lease_over(until)

    def _record(self, what: str, component: str, *how: str) -> None:
        super()._record(what, component, *how)
        self._stage.changed()

    # Fencing.

    def _switch(self, number: int, component: str, command: Command, timeout: float) -> None:
        agent, _, action, options = Action.of(command)
        target = component.partition("=")[2]  # the user's `nodename` may be an address
        stage, here, devices = self._stage, self._machine.nodeid, self._machine.world.fence_devices
        is_own = component.startswith("unfence=")
        seconds = FENCE_TIME if action in ("off", "reboot") else CHECK_TIME
        if agent == "fence_kdump":
            seconds = float(options["timeout"]) if options.get("timeout", "").isdecimal() else KDUMP_TIME

        def perform() -> int:
            if is_own or (agent in UNFENCING and action == "status"):
                return devices.reserve(here, devices.nodeid_of(target), action)
            if action in ("off", "reboot"):
                return 0 if stage.fence(here, target, agent) else FAILED
            if not stage.reaches_fence_device(here, target, agent):
                return FAILED
            return IS_OFF if action == "status" and not stage.is_on(target) else IS_ON

        is_late = seconds > timeout
        self._after(
            min(seconds, timeout),
            lambda: self._emit(Ran(number, KILLED if is_late else perform(), is_late, "")),
        )
