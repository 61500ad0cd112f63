"""The client programs of a simulated node and their connections."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol, cast

from aisexec.totem.core import State
from aisexec.turn.runner import Runner
from aisexec_ipc.ringset import Credentials, RingSet
from aisexec_tools.sim.cluster._process import Process
from aisexec_tools.sim.cluster.client import RETRY_AFTER, Client
from aisexec_tools.sim.cluster.history import CaughtUp, Incarnation, RequestDelayed
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.cluster.watched import WatchedExecutive
from aisexec_tools.sim.cluster.world import World
from aisexec_tools.sim.programs.callback_faults import CallbackFaults
from aisexec_tools.sim.programs.program import Program
from aisexec_tools.sim.services.registry import PROGRAMS

DELAY_THRESHOLD: Final = 100
"""A client's wait is recorded only if more than this many requests of other clients were served first."""

FIRST_LAUNCHED: Final = 1_000_000
"""The size of each node's pid range for programs that its guard starts."""


class Node(Protocol):
    """The interface that the clients need from their node."""

    nodeid: int
    incarnation: Incarnation
    up: bool
    paused: bool
    executive: WatchedExecutive
    process: Process
    runner: Runner
    guard: SimulatedPrograms
    leaving: bool

    @property
    def world(self) -> World: ...
    @property
    def now(self) -> float: ...
    @property
    def serving(self) -> bool: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    def carry_out(self) -> None: ...


def _note_caught_up(world: World, incarnation: Incarnation, pid: int) -> None:
    world.record(CaughtUp(world.now, incarnation, pid))


class Clients:
    """The clients of one node, across all its incarnations."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.programs: dict[int, Program] = {}
        """The connected programs, by connection id."""
        self._connected: dict[int, Client] = {}
        self._unread_requests: dict[int, Client] = {}
        """The client of each unread request, by the identity of the request's bytes."""
        self._early: dict[int, tuple[str, list[Callable[[Program], None]]]] = {}
        """Programs that wait to connect, by pid: the service, and the actions to run once connected."""
        self._launched = 0
        self.requests_taken = 0
        """The number of requests served, summed over all clients."""

    # Node events.

    def on_node_start(self) -> None:
        """Forget the programs that were waiting to connect."""
        self._early = {}

    def on_node_end(self) -> None:
        """End all programs, because their node has gone down."""
        for program in self.programs.values():
            program.ended("node")
        self.programs, self._connected, self._unread_requests = {}, {}, {}

    def on_node_ready(self) -> None:
        """Connect the waiting programs if the daemon is ready."""
        if self._early and self._node.executive.ready:
            self._node.process.do(self._admit_waiting)

    def heal(self) -> None:
        """Remove the injected faults of all programs."""
        busy = [program for program in self.programs.values() if program.busy]
        for program in self.programs.values():
            program.callback_faults, program.busy_until = None, 0.0
        for program in busy:
            self._connected[program.client].read_all()

    def advance(self) -> None:
        """Let all clients send pending requests after an external change."""
        for client in list(self._connected.values()):
            client.advance()

    # Connecting.

    def use(self, pid: int, service: str) -> None:
        """Connect a program to a service, waiting until the daemon is ready if necessary."""
        node = self._node
        if node.up and not node.paused and self.program(pid) is None:
            self._early.setdefault(pid, (service, []))
            node.process.do(self._admit_waiting)

    def run_on_program(self, pid: int, service: str, action: Callable[[Program], None]) -> None:
        """Run an action on a program of the given service as soon as it is connected."""
        if pid in self._early and self._early[pid][0] == service:
            self._early[pid][1].append(action)
            return
        program = self.program(pid)
        if program is not None and program.service == service:
            action(program)
            if client := self._connected.get(program.client):
                client.advance()

    def _admit_waiting(self) -> None:
        if not self._node.executive.ready:
            return
        early, self._early = self._early, {}
        for pid, (service, actions) in early.items():
            self._connect(pid, service)
            for action in actions:
                self.run_on_program(pid, service, action)

    def connect(self, pid: int, service: str, kind: type[Program] | None = None) -> None:
        """Connect a program now, if the daemon admits it. By default it is the service's own client."""
        if self._node.up and not self._node.paused:
            self._node.process.do(lambda: self._connect(pid, service, kind))

    def _connect(self, pid: int, service: str, kind: type[Program] | None = None) -> None:
        node = self._node
        creds, runner = Credentials(pid, 0, 0), node.runner
        if (pid >= FIRST_LAUNCHED and self.program(pid)) or runner.admit(service, creds):
            return
        socket = node.process.sockets.open()
        client = Client(self, socket)
        rings = cast("RingSet", client)  # Client provides the part of RingSet that the server uses
        connection = runner.server.connect(service, creds, cast("Any", socket), rings, str(pid))
        client.connection = connection
        self._connected[connection.id] = client
        program = (kind or PROGRAMS[service])(node.world, node.incarnation, connection.id, pid)
        self.programs[connection.id] = program
        program.woken = client.wake
        client.dispatch_events()
        client.advance()

    def launch(self, component: str) -> None:
        """Connect a program that the guard has started, retrying until the daemon admits it."""
        self._launched += 1
        pid = FIRST_LAUNCHED * self._node.nodeid + self._launched

        def connect() -> None:
            if not self._node.guard.runs(component):
                return
            self.connect(pid, "amf")
            self._node.later(0.0, begin)

        def begin() -> None:
            program = self.program(pid)
            if program is None:
                self._node.later(RETRY_AFTER, connect)
            else:
                program.begin(component)
                self._node.carry_out()

        self._node.later(0.0, connect)

    # Requests.

    @property
    def now(self) -> float:
        """The simulator's time."""
        return self._node.now

    def later(self, delay: float, action: Callable[[], None]) -> None:
        self._node.later(delay, action)

    def on_request_written(self, client: Client, request: bytes) -> None:
        """Note that a request was written to the client's ring."""
        self._unread_requests[id(request)] = client

    def taken(self, request: bytes) -> None:
        """Handle the daemon's reading of a request."""
        client = self._unread_requests.pop(id(request), None)
        if client is not None:
            # Fairness is not counted while synchronising or leaving, when some clients wait and others keep
            # retrying.
            node = self._node
            has_ring = node.executive.core.state is State.OPERATIONAL
            self.requests_taken += has_ring and node.serving and not node.leaving
            client.taken()

    def record_delay(self, client: Client, others: int) -> None:
        """Record a long wait: `others` requests of other clients were served before this client's next one.
        """
        if others > DELAY_THRESHOLD and client.program is not None:
            world = self._node.world
            world.record(
                RequestDelayed(
                    world.now, self._node.incarnation, client.program.pid, others, len(self.programs)
                )
            )

    def behind(self) -> tuple[int, ...]:
        """Return the pids of clients with events queued in the daemon, and record when each one catches up.
        """
        world, incarnation = self._node.world, self._node.incarnation
        found = []
        for client in self._connected.values():
            program, connection = client.program, client.connection
            if program is not None and connection is not None and connection.event_queue:
                note = partial(_note_caught_up, world, incarnation, program.pid)
                client.after_events(len(connection.event_queue), note)
                found.append(program.pid)
        return tuple(found)

    def queued_bytes(self, client: int) -> int:
        """Return the size of the events that wait for room in a client's ring."""
        connection = self._node.runner.server.connections.get(client)
        return 0 if connection is None else connection.queue_bytes

    def program(self, pid: int) -> Program | None:
        """Return the program with the given pid, if it is connected."""
        return next((p for p in self.programs.values() if p.pid == pid), None)

    def has_more(self, program: Program) -> bool:
        """Return True if the program has requests that the daemon has not read yet."""
        return bool(program.todo or self._connected[program.client].written)

    def callback_faults(self, pid: int) -> CallbackFaults:
        """Return a program's injected faults, or a dummy if the program does not exist."""
        program = self.program(pid)
        if program is None:
            return CallbackFaults()
        program.callback_faults = program.callback_faults or CallbackFaults()
        return program.callback_faults

    # Disconnecting.

    def exit(self, pid: int) -> None:
        """Kill a program."""
        self._early.pop(pid, None)
        program = self.program(pid)
        if program is not None:
            self.close(program, "exit")

    def hang_up(self, component: str) -> None:
        """Disconnect the programs of an AMF component that has stopped."""
        for program in list(self.programs.values()):
            if program.component == component:
                self.close(program, "exit")

    def kill_clients(self, services: Sequence[str]) -> None:
        """Kill all clients of the given services, except those that the guard has started."""
        for program in list(self.programs.values()):
            if program.service in services and not program.component:
                self.close(program, "exit")

    def close(self, program: Program, how: str) -> None:
        """Remove a program and close its connection."""
        if self.programs.pop(program.client, None) is not None:
            program.ended(how)
            self._connected.pop(program.client).hang_up()
