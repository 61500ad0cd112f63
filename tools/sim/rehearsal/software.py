"""The programs of a rehearsed node, whose services take realistic times to start, stop and answer checks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final, Protocol

from aisexec.config.types.cluster import Component, Kind
from aisexec.services.base.programs import RESIDENT, URL_CHECKER
from aisexec.services.failover.amf.drivers.ocf import NOT_RUNNING
from aisexec.services.failover.amf.drivers.process import NO_OPERATION
from aisexec.services.fencing.fence_agents import IS_OFF, IS_ON, UNFENCING
from aisexec_tools.sim.cluster.fence_devices import FAILED, Action
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.cluster.software import Software, fence_command
from aisexec_tools.sim.guard.processes import KILLED, Process, Program
from aisexec_tools.sim.guard.systemd import Unit

CHECK_TIME: Final = 0.05
"""Seconds that a check takes."""
FENCE_TIME: Final = 3.0
"""Seconds that fencing a node takes. fence_ipmilan sleeps for two of them, and also queries the board."""
KDUMP_TIME: Final = 60.0
"""Seconds for which fence_kdump waits by default. No rehearsed failure leads to a crash dump."""
REFUSAL_TIME: Final = 0.5
"""Seconds after which a process exits on a node where it cannot run."""
ADDRESS_TIME: Final = 0.125
"""Seconds that the guard probes whether another host has an address."""
MOUNT_TIME: Final = 0.2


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
    """The part of the rehearsed cluster that its programs use."""

    def service_of(self, component: str) -> str: ...
    def behaviour(self, component: str) -> Behaviour: ...
    def changed(self) -> None:
        """Re-evaluate which services users can reach."""

    def fence(self, nodeid: int, target: str, agent: str) -> bool:
        """Fence `target` on behalf of a node. Return False if that node cannot reach the fence device."""

    def reaches_fence_device(self, nodeid: int, target: str, agent: str) -> bool: ...

    def is_on(self, target: str) -> bool: ...


class RehearsedSoftware(Software):
    """Gives each command of amf.conf the behaviour of its service."""

    def __init__(self, node: Node, stage: World, components: Mapping[str, Component]) -> None:
        super().__init__(node, node.guard.kernel, node.guard.components)
        self._nodeid, self._stage, self._components = node.nodeid, stage, components
        self._records.on_changed = stage.changed
        self.kernel.times |= {"probe": ADDRESS_TIME, "mount": MOUNT_TIME}
        self._ready: dict[str, float] = {}
        """The time from which each started component serves requests."""
        self._hung: set[str] = set()
        self._servers: dict[str, list[Process | Unit]] = {}
        """The process, or the unit and its main process, that each component has started last."""

    def works(self, component: str) -> bool:
        """Return True if the component would answer a user's request."""
        is_ready = self._ready.get(component, 0.0) <= self.kernel.clock.now + 1e-9
        is_stopping = any(one.terminations for one in self._processes(component))
        return self._records.runs(component) and is_ready and not is_stopping and component not in self._hung

    def hang(self, service: str) -> None:
        """Make a service's running processes hang until they are restarted."""
        for component in self._programs_of(service):
            self._hung.add(component)
            for process in self._processes(component):
                process.stop_time = inf
        self._stage.changed()

    def update_stop_times(self) -> None:
        """Give the running programs the stop time of their service. A hanging one still never stops."""
        for component, servers in self._servers.items():
            for server in servers:
                server.stop_time = max(server.stop_time, self._stage.behaviour(component).stop)

    def die(self, service: str) -> None:
        """Kill a service's processes. Only a check or systemd notices those that a command started."""
        for component in self._programs_of(service):
            self.kernel.stop_workload(component, by_itself=True)
            self.end(component, KILLED)

    def _programs_of(self, service: str) -> list[str]:
        kinds = Kind.PROGRAM, Kind.COMMANDS, Kind.AGENT
        programs = (one for one in self.kernel.holdings if self._components[one].kind in kinds)
        return [one for one in programs if self._stage.service_of(one) == service]

    def _find(self, process: Process) -> Program:
        about = self._components.get(process.component)
        if about is not None and about.systemd_unit and tuple(process.argv) == about.instantiate:
            return self._start_unit
        if about is not None and (RESIDENT in process.env or process.argv[0] == URL_CHECKER):
            return lambda process: self._answer_check(process, about)
        return super()._find(process)

    # Starting.

    def _begin(self, component: str) -> tuple[float, bool]:
        """Return the seconds until a component that starts now serves or exits, and whether it exits."""
        behaviour = self._stage.behaviour(component)
        is_refused = self._nodeid in behaviour.refuses
        self._hung.discard(component)
        self._ready[component] = inf if is_refused else self.kernel.clock.now + behaviour.start
        self.kernel.later(behaviour.start, self._stage.changed)
        self._stage.changed()
        return REFUSAL_TIME if is_refused else behaviour.start, is_refused

    def _serve(self, process: Process) -> None:
        seconds, is_refused = self._begin(process.component)
        process.stop_time = self._stage.behaviour(process.component).stop
        self._servers[process.component] = [process]
        if is_refused:
            process.finish(seconds, 1)
        elif self._components[process.component].aware:
            process.after(seconds, lambda: self._launch(process.component))

    def _start_unit(self, process: Process) -> None:
        unit = self.kernel.systemd.unit(process.argv[-1])
        seconds, is_refused = self._begin(process.component)
        unit.start_time = self._stage.behaviour(process.component).start + is_refused * seconds
        unit.stop_time = self._stage.behaviour(process.component).stop
        self.kernel.systemd.systemctl(process)
        self._servers[process.component] = [unit] if unit.main is None else [unit, unit.main]
        if is_refused and unit.main is not None:
            unit.main.finish(seconds, 1)

    def _run(self, process: Process) -> None:
        component, argv = process.component, tuple(process.argv)
        about = self._components.get(component)
        if about is None:  # the search for strays finds nothing, and agents have no metadata
            process.exit(NOT_RUNNING if argv[-1] == "monitor" else 0)
            return
        command = self._commands[component, argv]
        if argv[:1] == ("env",):  # an agent's start or stop
            argv = tuple(word for word in argv[1:] if "=" not in word.partition("/")[0])
        if argv == about.instantiate:
            seconds, is_refused = self._begin(component)
            self._leave_running(process, command)
            process.finish(seconds, int(is_refused))
        elif about.check is not None and argv == about.check.argv:
            self._answer_check(process, about)
        elif argv in (about.terminate, about.cleanup):
            self._stop(process)
        else:
            if about.kind is Kind.CLEANUP:
                self._leave_running(process, command)
            process.exit()

    def _answer_check(self, process: Process, about: Component) -> None:
        seconds = inf if about.name in self._hung else self._stage.behaviour(about.name).answer
        process.after(seconds, lambda: process.exit(self._status(about)))

    def _status(self, about: Component) -> int:
        if not self._records.runs(about.name) and about.kind is Kind.AGENT:
            return NOT_RUNNING
        return int(not self.works(about.name))

    # Stopping.

    def _stop(self, process: Process) -> None:
        component = process.component
        about, argv = self._components[component], tuple(process.argv)
        if argv == NO_OPERATION:
            process.exit()
            return
        is_quick = argv == about.cleanup or not self._records.runs(component)
        seconds = CHECK_TIME if is_quick else self._stage.behaviour(component).stop
        if about.kind is Kind.AGENT and not is_quick and self.has_fault("wedged", component):
            seconds = inf
        self._ready[component] = inf
        self._stage.changed()

        def finish() -> None:
            self.kernel.stop_workload(component)
            process.exit()

        self._ask_to_exit(component)
        process.after(seconds, finish)

    # Fencing.

    def _fence(self, process: Process) -> None:
        agent, _, action, options = Action.of(fence_command(process))
        target = process.component.partition("=")[2]  # the user's `nodename` may be an address
        stage, here, devices = self._stage, self._nodeid, self._node.world.fence_devices
        is_own = process.component.startswith("unfence=")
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

        process.after(seconds, lambda: process.exit(perform()))
