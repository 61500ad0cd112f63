"""Connects a simulated node's executive to the guard's real core, which runs on a fake kernel."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, Protocol

from aisexec.config.types.options import ExecutiveOptions
from aisexec.config.types.wrappers import without_wrappers
from aisexec.services.base.guard_requests import GuardRequests, disk_event
from aisexec.services.base.programs import Command, GuardLost, ProgramEvent, Resumed
from aisexec.version import VERSION
from aisexec_guard import protocol
from aisexec_guard.codec import release_with_leftovers
from aisexec_guard.core.events import Connected, Disconnected, Event
from aisexec_tools.sim.cluster import software
from aisexec_tools.sim.cluster.components import Components
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.cluster.machine import SimulatedMachine
from aisexec_tools.sim.guard.bystanders import disturb
from aisexec_tools.sim.guard.containers import CONTAINER_SWEEPER
from aisexec_tools.sim.guard.driver import GUARD_PROGRAM, START_TIME, GuardDriver
from aisexec_tools.sim.guard.kernel import FakeKernel
from aisexec_tools.sim.guard.machine import service_of
from aisexec_tools.sim.guard.mounts import Mount

REACTION: Final = 0.005
"""Seconds that a request takes to reach the guard. What the guard then does takes no time by default."""

MOMENT: Final = 1e-6
"""A duration shorter than the gap between any two simulated events."""

RESTARTING: Final = 0.3
"""Seconds between the exit of an executive and the start of the next."""

OTHER_DEVICE: Final = "eth9"

BREACH: Final = "breach"
"""The event that records a breach of one of the guard's rules. It has the rule and a description."""


class Node(software.Node, Protocol):
    """The part of the simulated node that its guard uses."""

    up: bool
    powered: bool
    machine: SimulatedMachine
    options: ExecutiveOptions

    def common(self, at: float) -> float: ...
    def program_event(self, event: ProgramEvent, incarnation: Incarnation) -> None: ...
    def carry_out(self) -> None: ...
    def start(self) -> None: ...
    def leave(self) -> None: ...
    def end(self, how: str) -> None: ...


class SimulatedPrograms(GuardRequests):
    """Implements `Programs` as aisexec.host.programs does, with the simulator's agenda for a socket."""

    def __init__(self, node: Node) -> None:
        super().__init__()
        self._node = node
        self.kernel = node.machine.kernel = FakeKernel(node.world)
        self.driver = GuardDriver(self.kernel, VERSION, self._on_report)
        self.components = Components(node, self.driver)
        self.software = software.Software(node, self.kernel, self.components)
        self.driver.rules.on_breach = lambda rule, text: self.components.record(BREACH, rule, text)
        self.runs = self.components.runs
        self.has_failed_stop = False
        """True from a `StopFailed` until the guard has stopped everything."""
        self._lease = protocol.Lease(-inf)
        self._unsent: deque[tuple[float, list[Event]]] = deque()
        """The events on their way to the guard, with the times at which they were sent."""
        self._unread: list[protocol.Report] = []
        """The reports to an executive that is still starting."""
        self._unstopped: list[protocol.Held] = []
        self._held: list[protocol.Held] = []
        self._is_attached = self._is_connected = self._is_ready = self._is_late = False
        """The stages of a connection: the executive has a guard, reads from it, and knows what it holds."""
        self._has_sent_lease = False
        self._attempt = 0
        self._note = b""
        self._lost_because = ""

    @property
    def is_off(self) -> bool:
        """True if the machine is powered off."""
        return not self._node.powered

    @property
    def release(self) -> str:
        """The release that the guards of this node claim to be of."""
        return self._release

    @release.setter
    def release(self, release: str) -> None:
        self._release = self.driver.release = release
        if self.driver.core is not None:
            self.driver.core.release = release

    def later(self, seconds: float, action: Callable[[], None]) -> None:
        """Run an action after `seconds`, unless the executive has restarted by then."""
        incarnation = self._node.incarnation

        def act() -> None:
            if self._node.incarnation == incarnation:
                action()
                self._node.carry_out()

        self._node.world.later(seconds, act)

    # Faults of the guard and of its machine.

    def kill(self, service: str, step: str = "") -> None:
        """Kill the processes of a service, or only those of one step."""
        self.software.kill(service, step)

    def inject(self, what: str, service: str, seconds: float) -> None:
        """Inject a fault into a service for `seconds`. software.py and the fake kernel name the faults."""
        self.kernel.inject(what, service, seconds)
        for mount in self._mounts(service):
            self.kernel.mounts.keep_busy(mount)

    def disturb(self, service: str, how: str, seconds: float) -> None:
        """Let a bystander use or change a service's mounts, or have its addresses, for `seconds`."""
        network = self.kernel.network
        for (_, address), holding in list(network.addresses.items()) if how == "address" else ():
            if service_of(holding.component) == service:
                network.add_own(address, OTHER_DEVICE)
                self.kernel.later(seconds, partial(network.remove_own, address, OTHER_DEVICE))
        for mount in self._mounts(service) if how != "address" else ():
            self.kernel.later(seconds, disturb(self.driver, mount, how))

    def _mounts(self, service: str) -> list[Mount]:
        mounts = self.kernel.mounts.mounts
        return [mount for mount in mounts if mount.is_attached and service_of(mount.component) == service]

    def pause(self) -> None:
        """Pause the guard and the components together with their machine. The clocks keep running."""
        self.kernel.is_paused = True
        self.driver.pause()
        self.components.update_all()

    def resume(self) -> None:
        """Let the guard run first. The milliseconds that a real one takes to react are not simulated."""
        self.driver.resume()
        self.kernel.resume()
        self.components.update_all()

    def kill_guard(self) -> None:
        """Kill the guard. Its successor stops everything before it accepts requests."""
        if self.driver.core is None:
            return
        self.components.is_forced, self._lost_because = True, "the guard has died"
        self.driver.kill()
        if self._is_ready:
            self._deliver_soon(GuardLost())
        self._unsent.clear()
        self._allowed_pause, self._is_attached = protocol.AllowPause(0.0), False
        self._connect_soon()

    def upgrade_guard(self) -> None:
        """Have the guard execute another build of itself."""
        build = str(self.driver.upgrades)
        self._send(protocol.Upgrade([GUARD_PROGRAM, build], VERSION, build))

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
        """Re-adopt the guard if it is busy, and otherwise start a new one."""
        machine = self._node.machine
        machine.container_sweeper = (CONTAINER_SWEEPER,)
        steps = (step for unit in self._node.options.amf.units for step in unit.components)
        if any(step.systemd_unit == software.REQUIRING_UNIT for step in steps):
            machine.disk_inspector = self.software.install_requiring_unit()
        self.resume()
        self._flush(inf)
        machine.is_restarting, machine.has_earlier_guard = False, bool(self.kernel.holdings)
        self._lease, self._allowed_pause = protocol.Lease(-inf), protocol.AllowPause(0.0)
        self._unread, self._is_attached, self._has_sent_lease = [], True, False
        self.driver.handle([Connected(), protocol.Recall()])
        answers = (event for event in self._unread if isinstance(event, protocol.Recalled))
        # A guard that is executing another build answers later. The daemon keeps it, and gets no handover.
        recalled = next(answers, protocol.Recalled("", VERSION, is_busy=self.driver.is_starting))
        machine.handed_over = recalled.text
        self._is_late = recalled.is_late
        record = self.driver.record.encode()
        if (recalled.release if recalled.is_busy else release_with_leftovers(record)) != VERSION:
            self._note = b""
        if not recalled.is_busy:
            self._unread, self._is_attached = [], False
            self.driver.handle([Disconnected()])
        self._connect_soon()

    def write_note(self, content: bytes) -> None:
        self._note = content

    def read_note(self) -> bytes:
        return self._note

    def _connect_soon(self) -> None:
        self._is_connected = self._is_ready = self._has_inherited_lease = False
        self._attempt = attempt = self._attempt + 1
        needs_guard = not self._is_attached

        def connect() -> None:
            if attempt != self._attempt:
                return
            self._is_connected, unread, self._unread, self._held = self._node.up, self._unread, [], []
            if needs_guard:
                self._is_attached, self._release, unread = self._node.up, self.driver.release, []
                self.driver.kill()
                self.driver.start(has_executive=self._node.up)
            for report in unread:
                self._on_report(report)
            self._flush(self._node.world.now - REACTION)

        self.kernel.later(START_TIME, connect)

    def on_executive_exited(self, how: str) -> None:
        """Handle the executive's exit. `how` is as in its history record; "lost" means a power loss."""
        if how == "lost":
            self._unsent.clear()
            self.components.power_off()
            self.has_failed_stop = False
        elif not self._is_attached:
            self._unsent.clear()
        else:
            if how == "leave" and not self._leaves_running:
                self._send(self._lease._replace(outlives=False))
            self._post(Disconnected())
        self._is_attached = self._is_connected = self._is_ready = self._leaves_running = False

    # Requests.

    def _send(self, request: protocol.Request) -> None:
        if self._node.up or self._is_attached:
            self._post(request)

    def _post(self, event: Event) -> None:
        now = self._node.world.now
        if not self._unsent or self._unsent[-1][0] != now:
            self._unsent.append((now, []))
            self._node.world.later(REACTION, lambda: self._flush(now))
        self._unsent[-1][1].append(event)
        self.components.on_request(event)

    def _flush(self, sent_by: float) -> None:
        """Pass the events that were sent by then to the guard, unless a new one has yet to start."""
        if self._is_attached or not self._node.up or sent_by == inf:
            while self._unsent and self._unsent[0][0] <= sent_by:
                self.driver.handle(self._unsent.popleft()[1])

    def _warn(self, text: str) -> None:
        self._node.world.mark(self._node.incarnation, "log", f"5 [GUARD] {text}")

    def _deliver_soon(self, event: ProgramEvent) -> None:
        node, incarnation = self._node, self._node.incarnation
        node.world.later(0.0, lambda: node.program_event(event, incarnation))

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        self.software.install(component, command)
        super().run(number, component, command, timeout)

    def start(self, number: int, component: str, command: Command) -> None:
        self.software.install(component, command)
        super().start(number, component, command)

    @property
    def unstopped(self) -> list[str]:
        return [held.component for held in self._unstopped]

    def lease(self, until: float, *, outlives: bool = False) -> None:
        self._lease = protocol.Lease(self._node.common(until), outlives)
        self._has_sent_lease, self._has_inherited_lease = True, False
        self._send(self._lease)

    # Reports.

    def _on_report(self, report: protocol.Report) -> None:
        if isinstance(report, (protocol.Clean, protocol.StopFailed)):
            self.has_failed_stop = isinstance(report, protocol.StopFailed)
            self.components.is_forced &= self.has_failed_stop
        if self._is_connected:
            self._translate(report)
        elif self._is_attached:
            self._unread.append(report)

    def _translate(self, report: protocol.Report) -> None:
        match report:
            case protocol.Alive():
                self._on_alive(self._deliver_soon)
            case protocol.Notice() if cleared := disk_event(report):
                self._deliver_soon(cleared)
            case protocol.Notice(text):
                self._warn(text)
            case protocol.Recalled():
                self._on_recalled(report)
            case protocol.Held():
                self._held.append(report)
            case protocol.AllHeld():
                self._is_ready, self._has_inherited_lease = True, not self._has_sent_lease
                self._deliver_soon(Resumed(tuple(self._held), self._is_late))
                self._held = []
            case protocol.Clean(reason):
                self._is_ready, why, self._lost_because = True, self._lost_because, ""
                self._has_inherited_lease = False
                self._deliver_soon(protocol.Clean(why or reason))
            case protocol.Stopped() | protocol.StopFailed():
                if isinstance(report, protocol.StopFailed):
                    self._unstopped, self._held = self._held, []
                self._deliver_soon(report._replace(problem=without_wrappers(report.problem)))
            case _:
                self._deliver_soon(report)

    def on_read(self, event: ProgramEvent) -> None:
        """Note that the executive has read an event. It acknowledges `Clean` at once."""
        if isinstance(event, protocol.Clean):
            self._send(protocol.Heard())
            self._send(self._lease)
