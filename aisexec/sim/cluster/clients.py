"""The programs on a simulated node and their connections."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol, cast

from aisexec.sim.cluster._process import Process
from aisexec.sim.cluster.client import RETRY_AFTER, Client
from aisexec.sim.cluster.history import CaughtUp, Life, PutBehind
from aisexec.sim.cluster.programs import SimulatedPrograms
from aisexec.sim.cluster.watched import WatchedExecutive
from aisexec.sim.cluster.world import World
from aisexec.sim.programs.program import Program
from aisexec.sim.programs.troubles import Troubles
from aisexec.sim.services.registry import PROGRAMS
from aisexec.totem.core import State
from aisexec.turn.runner import Runner
from aisexec_ipc.ringset import Credentials, RingSet

BEHIND_NOTED: Final = 100
"""Requests of others that may be taken before a program's next one: of so few nothing is written down."""

FIRST_LAUNCHED: Final = 1_000_000
"""Pids of programs that are started by guards, for each node so many."""


class Node(Protocol):
    """What is needed of the node."""

    nodeid: int
    life: Life
    up: bool
    paused: bool
    executive: WatchedExecutive
    process: Process
    runner: Runner
    programs_held: SimulatedPrograms
    leaving: bool

    @property
    def world(self) -> World: ...
    @property
    def now(self) -> float: ...
    @property
    def serving(self) -> bool: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    def carry_out(self) -> None: ...


def _note_caught_up(world: World, life: Life, pid: int) -> None:
    world.record(CaughtUp(world.now, life, pid))


class Clients:
    """Of one node, over all its lives."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.programs: dict[int, Program] = {}
        """By client number."""
        self._connected: dict[int, Client] = {}
        self._asked: dict[int, Client] = {}
        """Whose request it is that the executive has not taken yet, by the identity of its bytes."""
        self._early: dict[int, tuple[str, list[Callable[[Program], None]]]] = {}
        """Programs that wait to be let in, by pid: for which service, and what they do then."""
        self._launched = 0
        self.requests_taken = 0
        """Of all."""

    # Life of the node.

    def node_starts(self) -> None:
        """Nobody waits to be let in."""
        self._early = {}

    def node_ends(self) -> None:
        """All see it."""
        for program in self.programs.values():
            program.ended("node")
        self.programs, self._connected, self._asked = {}, {}, {}

    def node_ready(self) -> None:
        """Who waits is let in."""
        if self._early and self._node.executive.ready:
            self._node.process.do(self._let_in)

    def heal(self) -> None:
        """All their faults are taken back."""
        busy = [program for program in self.programs.values() if program.busy]
        for program in self.programs.values():
            program.troubles, program.busy_until = None, 0.0
        for program in busy:
            self._connected[program.client].read_all()

    def go_on(self) -> None:
        """Something was changed from outside."""
        for client in list(self._connected.values()):
            client.go_on()

    # Coming.

    def use(self, pid: int, service: str) -> None:
        """A program opens a connection; one that comes too early waits until it is let in."""
        node = self._node
        if node.up and not node.paused and self.program(pid) is None:
            self._early.setdefault(pid, (service, []))
            node.process.do(self._let_in)

    def have_do(self, pid: int, service: str, action: Callable[[Program], None]) -> None:
        """A program of this service does something as soon as it has its connection."""
        if pid in self._early and self._early[pid][0] == service:
            self._early[pid][1].append(action)
            return
        program = self.program(pid)
        if program is not None and program.service == service:
            action(program)
            if client := self._connected.get(program.client):
                client.go_on()

    def _let_in(self) -> None:
        if not self._node.executive.ready:
            return
        early, self._early = self._early, {}
        for pid, (service, actions) in early.items():
            self._connect(pid, service)
            for action in actions:
                self.have_do(pid, service, action)

    def connect(self, pid: int, service: str) -> None:
        """A program opens a connection, if it is let in."""
        if self._node.up and not self._node.paused:
            self._node.process.do(lambda: self._connect(pid, service))

    def _connect(self, pid: int, service: str) -> None:
        node = self._node
        creds, runner = Credentials(pid, 0, 0), node.runner
        if (pid >= FIRST_LAUNCHED and self.program(pid)) or runner.admit(service, creds):
            return
        socket = node.process.sockets.open()
        client = Client(self, socket)
        rings = cast("RingSet", client)  # it has what is used of them
        connection = runner.server.connect(service, creds, cast("Any", socket), rings, str(pid))
        client.connection = connection
        self._connected[connection.id] = client
        program = PROGRAMS[service](node.world, node.life, connection.id, pid)
        self.programs[connection.id] = program
        program.woken = client.wake
        client.hear()
        client.go_on()

    def launch(self, component: str) -> None:
        """A program that the guard has started connects, as soon as it is let in."""
        self._launched += 1
        pid = FIRST_LAUNCHED * self._node.nodeid + self._launched

        def connect() -> None:
            if not self._node.programs_held.runs(component):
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

    # What they do.

    @property
    def now(self) -> float:
        """The network's time."""
        return self._node.now

    def later(self, delay: float, action: Callable[[], None]) -> None:
        """See Node."""
        self._node.later(delay, action)

    def asks(self, client: Client, request: bytes) -> None:
        """It is in the ring of this client."""
        self._asked[id(request)] = client

    def taken(self, request: bytes) -> None:
        """The executive has taken this request."""
        client = self._asked.pop(id(request), None)
        if client is not None:
            # Without a ring in step, and in the end, some wait while others are told again and again to.
            node = self._node
            has_ring = node.executive.core.state is State.OPERATIONAL
            self.requests_taken += has_ring and node.serving and not node.leaving
            client.taken()

    def put_behind(self, client: Client, others: int) -> None:
        """Its next request was taken after so many of others that had come to be next before."""
        if others > BEHIND_NOTED and client.program is not None:
            world = self._node.world
            world.record(
                PutBehind(world.now, self._node.life, client.program.pid, others, len(self.programs))
            )

    def behind(self) -> tuple[int, ...]:
        """Programs whose rings do not take all their events; it is written down when each has got them."""
        world, life = self._node.world, self._node.life
        found = []
        for client in self._connected.values():
            program, connection = client.program, client.connection
            if program is not None and connection is not None and connection.event_queue:
                note = partial(_note_caught_up, world, life, program.pid)
                client.after_events(len(connection.event_queue), note)
                found.append(program.pid)
        return tuple(found)

    def program(self, pid: int) -> Program | None:
        """By pid."""
        return next((p for p in self.programs.values() if p.pid == pid), None)

    def has_more(self, program: Program) -> bool:
        """It has requests that are not taken yet."""
        return bool(program.todo or self._connected[program.client].written)

    def troubles(self, pid: int) -> Troubles:
        """What goes wrong with a program in its callbacks; of one that is not there it does not matter."""
        program = self.program(pid)
        if program is None:
            return Troubles()
        program.troubles = program.troubles or Troubles()
        return program.troubles

    # Going.

    def exit(self, pid: int) -> None:
        """A program dies."""
        self._early.pop(pid, None)
        program = self.program(pid)
        if program is not None:
            self.close(program, "exit")

    def hang_up(self, component: str) -> None:
        """The program of a component has ended."""
        for program in list(self.programs.values()):
            if program.component == component:
                self.close(program, "exit")

    def dismiss(self, services: Sequence[str]) -> None:
        """All programs that use one of these die, but for those that the guard has started."""
        for program in list(self.programs.values()):
            if program.service in services and not program.component:
                self.close(program, "exit")

    def close(self, program: Program, how: str) -> None:
        """A program is no longer there."""
        if self.programs.pop(program.client, None) is not None:
            program.ended(how)
            self._connected.pop(program.client).hang_up()
