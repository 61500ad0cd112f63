"""Runs programs with the real Python library on a simulated cluster.

Each program is a greenlet, and its connections have real rings. Whenever it waits, its requests go to the
simulated daemon, and the simulation continues until the daemon answers. Its clocks are those of its node. The
thread that watches the lease does not start.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import socket
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import patch

from greenlet import getcurrent, greenlet

from aisexec_ipc._ring import Ring
from aisexec_ipc.connection import Connection, Rings
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.ringset import create_ring
from aisexec_ipc.waiting import ThreadWaiter, poll_now
from aisexec_tools.sim.programs.program import Pending
from tests.harness.simulated import Client

WAKE_UP = 0.00005
"""The seconds until a program runs after a response or an event."""
TIMEOUT = 10.0
CONNECTING = (
    "libais._common.handle",
    "libais._common.node_probe",
    "libais._common.waiting_calls",
    "libais.ckpt._handle",
)
"""The modules that open connections."""


class Relay(Client):
    """The daemon's end of a connection's rings and socket."""

    rings: Rings
    socket: socket.socket
    on_message: Callable[[], None]

    def answer(self, message):
        assert self.rings.response.write(message)
        self.on_message()

    def event(self, event):
        assert self.rings.event.write(event)
        with contextlib.suppress(BrokenPipeError):
            self.socket.send(b"\0")
        self.on_message()

    def forward(self) -> bool:
        """Pass on the program's requests. Return False if it has disconnected."""
        while (request := self.rings.request.read()) is not None:
            self.want(Pending("", request, answered=False))
        try:
            with contextlib.suppress(ConnectionResetError):
                while self.socket.recv(MESSAGE_SIZE):
                    pass
        except BlockingIOError:
            return True
        self.node.later(0.0, self._hang_up)
        return False

    def _hang_up(self) -> None:
        self.exit()
        self.socket.close()
        self.on_message()


class Process(greenlet):
    """A program on a node."""

    def __init__(self, programs: Programs, nodeid: int, function: Callable[[], object]) -> None:
        super().__init__()
        self._function = function
        self._programs = programs
        self._node = programs.cluster.nodes[nodeid]
        self._pid = next(programs.numbers)
        self._relays: list[Relay] = []

    def run(self) -> None:
        self._function()
        self.wait(lambda: True)  # passes on its disconnects

    def resume(self) -> None:
        """Run until the program waits. Only the caller's greenlet may advance the simulation."""
        action = self.switch()
        while action:
            action = self.switch(action())

    def connect(self, service: str) -> Connection:
        programs = self._programs
        relay = self.parent.switch(lambda: programs.cluster.admit(self._node, self._pid, service, Relay))
        relay.rings = Rings(*(programs.new_ring() for _ in Rings._fields))
        relay.socket, theirs = map(programs.stack.enter_context, socket.socketpair())
        relay.socket.setblocking(False)
        theirs.setblocking(False)
        relay.on_message = lambda: self.wake_after(WAKE_UP)
        self._relays.append(relay)
        rings = Rings(*(Ring.open(ring.base, MESSAGE_SIZE) for ring in relay.rings))
        return Connection(service, theirs, rings, MESSAGE_SIZE, ThreadWaiter(), keeps_backlog=True)

    def wake_after(self, seconds: float) -> None:
        self._node.later(seconds, lambda: self._programs.runnable.append(self))

    def wait(self, condition, timeout: float | None = None):
        """Return the condition's first true result, or its result after the timeout."""
        end = self._node.now + (math.inf if timeout is None else timeout)
        if timeout:
            self.wake_after(timeout + WAKE_UP)
        while True:
            self._relays = [relay for relay in self._relays if relay.forward()]
            if (result := condition()) or self._node.now >= end:
                return result
            self.parent.switch()

    # The replacements of the clocks and of ThreadWaiter's methods.

    def monotonic(self):
        return self._node.local(self._node.now)

    def clock_gettime(self, _):
        return self.monotonic()

    def poll(self, _, fd, events, timeout):
        return self.wait(lambda: poll_now(fd, events), timeout)

    def response(self, _, ring, seconds):
        return self.wait(ring.read)

    def sleep(self, _, seconds):
        self.wait(lambda: False, seconds)


class Programs:
    """The programs of a cluster. Use `running` to create it."""

    def __init__(self, cluster, directory: Path, stack: contextlib.ExitStack) -> None:
        self.cluster, self.stack = cluster, stack
        self._directory = directory
        self.numbers = itertools.count(5000)
        self.runnable: deque[Process] = deque()

    def new_ring(self) -> Ring:
        ring = create_ring(str(self._directory / str(next(self.numbers))), MESSAGE_SIZE)
        self.stack.callback(ring.close, unlink=True)
        return ring

    def run(self, *functions: tuple[int, Callable[[], object]]) -> None:
        """Run each function on the node with the given id, until all have returned."""
        processes = [Process(self, nodeid, function) for nodeid, function in functions]
        self.runnable = deque(processes)
        end = self.cluster.now + TIMEOUT
        while not all(process.dead for process in processes):
            assert self.cluster.wait(lambda: bool(self.runnable), TIMEOUT), _stacks(processes)
            assert self.cluster.now < end, _stacks(processes)
            if not (process := self.runnable.popleft()).dead:
                process.resume()


def _stacks(processes: list[Process]) -> str:
    stacks = ("".join(traceback.format_stack(one.gr_frame)) for one in processes if one.gr_frame)
    return "\n".join(["the programs do not end", *stacks])


def _patch_for_programs(owner: object, name: str):
    """Patch a function, so that only the programs get the method of `Process` with its name."""
    real = getattr(owner, name)

    def either(*arguments):
        current = getcurrent()
        return (getattr(current, name) if isinstance(current, Process) else real)(*arguments)

    return patch.object(owner, name, either)


@contextlib.contextmanager
def running(cluster, directory: Path) -> Iterator[Programs]:
    """Make the library connect to a simulated cluster. `directory` holds the rings."""
    with contextlib.ExitStack() as stack:
        for name in ("poll", "response", "sleep"):
            stack.enter_context(_patch_for_programs(ThreadWaiter, name))
        for name in ("monotonic", "clock_gettime"):
            stack.enter_context(_patch_for_programs(time, name))
        for module in CONNECTING:
            stack.enter_context(patch(f"{module}.connect", lambda name, **_: getcurrent().connect(name)))
        refusal = AssertionError("a simulated program has tried to reach a real daemon")
        stack.enter_context(patch("aisexec_ipc.client._open_socket", side_effect=refusal))
        stack.enter_context(patch("libais.lck._lease.start_in_background"))
        stack.enter_context(patch("libais._common.node_probe._probes", {}))
        yield Programs(cluster, directory, stack)
