"""The programs that are installed on a simulated node, and how they behave under the faults of a service.

With "fail" a service's processes exit at once, with "ill" its checks fail, and with "stuck" it cannot be
stopped. When the guard stops everything, a stop command needs its whole timeout with "slow", and fails with
"wedged".
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final, Protocol

from aisexec.config.types.wrappers import UNLESS_MISSING
from aisexec.services.base.programs import DECLARED_TIMEOUT, STOP_SETTINGS, STOPPER, Command
from aisexec.services.failover.amf.drivers.process import NO_OPERATION
from aisexec.services.failover.amf.drivers.replicas import KILL_PREFIX
from aisexec.services.fencing.fence_agents import UNFENCING
from aisexec_guard.check_protocol import EVERY, FAILURE, LIFETIME, RESIDENT
from aisexec_tools.sim.cluster import components, notifier, slow_switches
from aisexec_tools.sim.cluster.agents import ACTED, SimulatedAgents, is_agent_action, variables_of
from aisexec_tools.sim.cluster.fence_devices import FAILED, FENCE_COMPONENTS, REPEAT_INTERVAL, Action
from aisexec_tools.sim.guard.disks import DISK_INSPECTOR
from aisexec_tools.sim.guard.kernel import FakeKernel
from aisexec_tools.sim.guard.machine import Kind, service_of
from aisexec_tools.sim.guard.mounts import Mount
from aisexec_tools.sim.guard.processes import KILLED, Process, Program

SA_AWARE_COMMAND: Final = "/bin/member"
"""The command of an SA-aware component. Starting it launches a simulated client that registers."""

RUN_CONTAINER: Final = ("/bin/container", "run")
STOP_CONTAINER: Final = ("/bin/container", "stop")
"""The commands of a workload that outlives its process. Only its stop command or a power loss ends it."""

CHECK_PREFIX: Final = "node_check="
FAILING_CHECK: Final = "always failing"
"""The name of a node check that fails from the start. No amf.conf can have this name."""
STRAY_PREFIX: Final = "copies="

JUST_IN_TIME: Final = 0.001
"""The seconds before its timeout at which a slow stop command finishes."""


class Clients(Protocol):
    """The simulated clients of the node."""

    def launch(self, component: str) -> None:
        """Start a client that acts for this component."""

    def hang_up(self, component: str) -> None:
        """Disconnect the client of a component that has stopped."""

REQUIRING_UNIT: Final = "files.service"
"""A systemd unit that requires a disk which all nodes share."""
REQUIRED_MOUNTED: Final = "required disk mounted"
REQUIRED_UNMOUNTED: Final = "required disk unmounted"


class Node(components.Node, Protocol):
    @property
    def clients(self) -> Clients: ...


class Software:
    """Gives each command of a configuration the behaviour that its place there suggests."""

    def __init__(self, node: Node, kernel: FakeKernel, records: components.Components) -> None:
        self._node, self.kernel, self._records = node, kernel, records
        kernel.find_program, records.on_ended = self._find, self._on_ended
        self.agents = SimulatedAgents(kernel, records.record, self._launch)
        self.failing_checks = {FAILING_CHECK}
        """The names of the node checks whose commands fail."""
        self.fence_metadata: dict[str, tuple[int, str]] = {}
        """The exit status and output of the action `metadata`, by fence agent."""
        self._commands: dict[tuple[str, tuple[str, ...]], Command] = {}
        self._endings: set[tuple[str, tuple[str, ...]]] = set()

    def install(self, component: str, command: Command) -> None:
        """Learn from a request what a command is for, because the guard passes on only its words."""
        self._commands[component, command.argv] = command
        self._endings.add((component, command.ending))

    def install_requiring_unit(self) -> tuple[str, ...]:
        """Install REQUIRING_UNIT, and return the command of the disk inspector."""

        def on_mounted(mount: Mount) -> None:
            mount.on_unmounted = lambda: self._records.record(REQUIRED_UNMOUNTED)
            self._records.record(REQUIRED_MOUNTED)

        self.kernel.systemd.unit(REQUIRING_UNIT).requires = (("/dev/disk", "/data"),)
        self.kernel.disks.uuids["/dev/disk"] = "1"
        self.kernel.disks.on_mounted = on_mounted
        return (DISK_INSPECTOR,)

    def has_fault(self, what: str, component: str) -> bool:
        """Return True if this fault is currently injected into the component's service."""
        return self.kernel.fault_time(what, component) > 0

    def kill(self, service: str, step: str = "") -> None:
        """Kill the processes of a service, or only those of one step."""
        for component in list(self.kernel.holdings):
            if service_of(component) == service and f"safComp={step}" in component:
                self.end(component, KILLED)

    def end(self, component: str, status: int) -> None:
        """Let a component's processes exit with `status`, together with its container or agent's resource."""
        processes = self._processes(component)
        if processes or component in self.agents.started:
            self.kernel.stop_workload(component, by_itself=True)
        for process in processes:
            process.exit(status)

    def _processes(self, component: str) -> list[Process]:
        return [
            holding for holding in self.kernel.holdings.get(component, ()) if isinstance(holding, Process)
        ]

    def _launch(self, component: str) -> None:
        self.kernel.later(0.0, lambda: self._node.clients.launch(component))

    def _on_ended(self, component: str) -> None:
        self.agents.on_stopped(component)
        self._node.clients.hang_up(component)

    def _find(self, process: Process) -> Program:
        component = process.component
        if component.startswith(FENCE_COMPONENTS):
            return self._fence
        if component.startswith(notifier.NOTIFIER_COMPONENTS):
            return lambda process: notifier.notify(process, self._records.record)
        if component.startswith(KILL_PREFIX):
            return self._kill_server
        is_node_check = component.startswith(CHECK_PREFIX) and not is_agent_action(process.argv)
        if is_node_check or RESIDENT in process.env:
            return lambda process: self._check(process, self.kernel.clock.now + LIFETIME)
        if component.startswith("metadata=") and process.argv[0] in self.fence_metadata:
            return lambda process: process.exit(*self.fence_metadata[process.argv[0]])
        if tuple(process.argv[: len(UNLESS_MISSING)]) == UNLESS_MISSING:
            process.argv = process.argv[len(UNLESS_MISSING) :]
        if (program := self.kernel.installed_program(process)) is not None:
            return program
        if self.kernel.holds(process):
            return self._serve
        return self._stop if (component, tuple(process.argv)) in self._endings else self._run

    def _kill_server(self, process: Process) -> None:
        self.end(process.component.removeprefix(KILL_PREFIX), KILLED)
        process.exit()

    def _check(self, process: Process, exit_at: float) -> None:
        """A node check, or a step's resident check, which behaves like aisexec_guard.repeating."""
        component, env = process.component, process.env
        if component.startswith(CHECK_PREFIX):
            fails = component.removeprefix(CHECK_PREFIX) in self.failing_checks
        else:
            fails = self.has_fault("ill", component)
        now = self.kernel.clock.now
        if RESIDENT in env and fails == bool(env[FAILURE]) and now + float(env[EVERY]) <= exit_at:
            process.next_test_at = now + float(env[EVERY])
            process.after(float(env[EVERY]), lambda: self._check(process, exit_at))
        else:
            process.exit(int(fails))

    # Services and their commands.

    def _serve(self, process: Process) -> None:
        """A service's main process."""
        if tuple(process.argv) == RUN_CONTAINER:  # the daemon takes the stop command back once it has run
            self.kernel.start_workload(process.component, process.component, is_guarded=False)
        if process.argv[0] == SA_AWARE_COMMAND:
            self._launch(process.component)
        if self.has_fault("fail", process.component):
            self.end(process.component, 1)

    def _run(self, process: Process) -> None:
        """A command that the daemon has requested."""
        component, argv = process.component, tuple(process.argv)
        if is_agent_action(argv):
            self._records.record(ACTED, component)
            resource = component.removeprefix(STRAY_PREFIX)
            process.exit(*self.agents.act(resource, argv[-1], variables_of(process)))
            return
        command, is_ill = self._commands[component, argv], self.has_fault("ill", component)
        if argv == STOP_CONTAINER:
            self.kernel.stop_workload(component.removeprefix(STRAY_PREFIX))
        if (component, (STOPPER, *argv)) in self._endings and not is_ill:
            self._ask_to_exit(component)
        self._leave_running(process, command)
        process.exit(int(is_ill))

    def _ask_to_exit(self, component: str) -> None:
        for process in self._processes(component):
            process.terminate()

    def _leave_running(self, process: Process, command: Command) -> None:
        """Start what a start command leaves behind. A cleanup step stands for what it will remove."""
        component, ending = process.component, command.ending
        is_cleanup_step = command.argv == NO_OPERATION and command.last and not is_agent_action(ending)
        if ending and (command.keeps or is_cleanup_step) and ending[0] not in (STOPPER, *NO_OPERATION):
            self.kernel.start_workload(component, component)
        elif command.keeps and not self._processes(component):
            process.fork("daemon")

    def _stop(self, process: Process) -> None:
        """A command that the guard knows as a component's stop command."""
        component = process.component
        if tuple(process.argv) == NO_OPERATION:
            process.exit()
        elif not self._records.is_stopping_all:
            self._finish_stop(process, lambda: self.has_fault("stuck", component))
        else:
            is_slow = self.has_fault("slow", component) or self.has_fault("wedged", component)
            seconds = (
                int(process.env.get(DECLARED_TIMEOUT, 0)) / 1000 * (is_slow and self._has_work(component))
            )
            fails = lambda: bool(seconds) and self.has_fault("wedged", component)  # noqa: E731
            process.after(max(seconds - JUST_IN_TIME, 0.0), lambda: self._finish_stop(process, fails))

    def _has_work(self, component: str) -> bool:
        return any(holding.kind is Kind.WORKLOAD for holding in self.kernel.holdings.get(component, ()))

    def _finish_stop(self, process: Process, fails: Callable[[], bool]) -> None:
        if not fails():
            self.kernel.stop_workload(process.component)
            process.exit()
        elif process.argv[0] != STOPPER or json.loads(process.env[STOP_SETTINGS])["is_strict"]:
            process.exit(1, "it does not end")
        else:
            process.exit()

    # Fencing.

    def _fence(self, process: Process) -> None:
        devices = self._node.world.fence_devices

        def send(on_arrival: Callable[[], None]) -> None:
            self._send_request(process, devices.agent_timeout, on_arrival)

        def perform() -> None:
            self._perform_request(process)

        if devices.asks_first and Action.of(fence_command(process)).action == "off":
            send(lambda: process.after(devices.delay, lambda: send(perform)))
        else:
            send(perform)

    def _send_request(self, process: Process, time_left: float, on_arrival: Callable[[], None]) -> None:
        """Repeat an agent's request until it reaches the device, or the agent gives up."""
        if not self._node.world.fence_devices.is_lost(fence_command(process), self._node.incarnation[0]):
            on_arrival()
        elif time_left > 0:
            rest = time_left - REPEAT_INTERVAL
            process.after(REPEAT_INTERVAL, lambda: self._send_request(process, rest, on_arrival))
        else:
            process.exit(FAILED, "Connection timed out")

    def _perform_request(self, process: Process) -> None:
        devices, command = self._node.world.fence_devices, fence_command(process)
        seconds, output = devices.begin(command)
        if devices.accepts_slow_off(command):
            slow_switches.begin_off(self._node.world, self._node.incarnation, process, command)
            return

        def switch() -> None:
            boot = self.kernel.boot
            status = 0 if output else devices.switch(command, self._node.incarnation[0])
            agent, name, action, _ = Action.of(command)
            if agent in UNFENCING and action != "status" and status == 0:
                nodeid = devices.nodeid_of(name)
                if (nodeid in devices.registered) is (action == "on"):  # the device may lie
                    self._records.record(f"disk {action}", str(nodeid))
            if boot == self.kernel.boot:
                process.exit(status, output)

        process.after(seconds, switch)

    def break_fence_devices(self, how: str, seconds: float) -> None:
        """Set `fails` or `lies` on the fence devices for `seconds`."""
        fence_devices = self._node.world.fence_devices
        setattr(fence_devices, how, True)
        fence_devices.was_broken = True
        self._node.world.later(seconds, lambda: setattr(fence_devices, how, False))


def fence_command(process: Process) -> Command:
    return Command(tuple(process.argv), process.env, input=process.input)
