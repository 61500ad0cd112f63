"""The client library's half of a simulated program's connection: rings, and one thing after the other."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from aisexec.sim.cluster._memory_ring import MemoryRing
from aisexec.sim.cluster.sockets import Socket
from aisexec.sim.programs.program import REQUESTS_AT_ONCE, Pending, Program
from aisexec.sim.programs.troubles import DIES
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.server.connection import NO_MULTICASTS, Connection

REACTION: Final = 0.00003
"""Seconds until a program that has heard something says the next thing."""

RETRY_AFTER: Final = 0.01
"""Seconds until a program that was told TRY_AGAIN tries again."""


class Clients(Protocol):
    """What is needed of all of a node."""

    programs: dict[int, Program]
    """By client number."""
    requests_taken: int

    @property
    def now(self) -> float: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    def asks(self, client: Client, request: bytes) -> None:
        """This request is in its ring."""

    def put_behind(self, client: Client, others: int) -> None:
        """Its next request was taken after so many of others that had come to be next before."""

    def close(self, program: Program, how: str) -> None:
        """It is no longer there."""


class Client:
    """Of one program, by its client number: who that is may be changed by tests."""

    directory = ""

    def __init__(self, clients: Clients, socket: Socket) -> None:
        self._clients = clients
        self._socket = socket
        self.request = MemoryRing(MESSAGE_SIZE)
        self.response = MemoryRing(MESSAGE_SIZE, self._answered)
        self.event = MemoryRing(MESSAGE_SIZE, self.hear)
        self.written: deque[Pending] = deque()
        """Requests that the executive has not taken yet."""
        self.connection: Connection | None = None
        self._reacts = False
        self._heard = 0
        self._after: deque[tuple[int, Callable[[], None]]] = deque()
        """What is done when so many events have been heard."""
        self._next_since = 0
        """How many requests of all programs had been taken when its next one became that."""

    @property
    def program(self) -> Program | None:
        """None: it is gone."""
        return None if self.connection is None else self._clients.programs.get(self.connection.id)

    # What it says.

    def go_on(self) -> None:
        """Put its next requests into its ring, unless it waits for an answer, or has many there."""
        self._reacts = False
        program = self.program
        if program is None or len(self.written) >= REQUESTS_AT_ONCE or self._asks:
            return
        count = 0
        if not self.written:
            self._next_since = self._clients.requests_taken
        for request in program.next_requests():
            pending = program.todo[0]
            if pending.what == "send" and self.request.flow_level >= NO_MULTICASTS:
                break
            own = bytes(memoryview(request))  # by that object it is known when the executive takes it
            if not self.request.write(own):
                break
            self._clients.asks(self, own)
            program.todo.popleft()
            self.written.append(pending)
            count += 1
        if count:
            self._socket.announce(count)
        elif program.todo and program.may_ask:
            self._react(RETRY_AFTER)

    @property
    def _asks(self) -> bool:
        """The last request waits for an answer."""
        return bool(self.written) and self.written[-1].answered

    def wake(self) -> None:
        """There is something new to do."""
        self._react(REACTION)

    def _react(self, delay: float) -> None:
        if not self._reacts:
            self._reacts = True
            self._clients.later(delay, self.go_on)

    def taken(self) -> None:
        """The executive has taken its next request."""
        program = self.program
        if program is None or not self.written:
            return
        taken = self._clients.requests_taken
        self._clients.put_behind(self, taken - self._next_since - 1)
        self._next_since = taken
        program.todo.appendleft(self.written.popleft())
        program.taken(1)
        if program.todo and program.awaited is None and 2 * len(self.written) < REQUESTS_AT_ONCE:
            self._react(REACTION)

    # What it hears.

    def _answered(self) -> None:
        message = self.response.read()
        program = self.program
        if program is None or message is None:
            return
        program.answer(message)
        if program.tired:
            self._clients.later(RETRY_AFTER, self._rested)
        elif program.todo:
            self._react(REACTION)

    def _rested(self) -> None:
        if self.program is not None:
            self.program.tired = False
            self.go_on()

    def hear(self) -> None:
        """All that its ring has for it.  While it is busy in a callback there is no room for more."""
        while (program := self.program) is not None and (event := self.event.read()) is not None:
            program.event(event)
            self._heard += 1
            while self._after and self._after[0][0] <= self._heard:
                self._after.popleft()[1]()
            if program.troubles is not None:
                self._suffer(program)
            if program.busy:
                self.event.unread += len(event)
                seconds = program.busy_until - self._clients.now
                self._clients.later(seconds, partial(self._has_read, len(event)))

    def after_events(self, count: int, action: Callable[[], None]) -> None:
        """When it has heard so many more."""
        self._after.append((self._heard + count, action))

    def _suffer(self, program: Program) -> None:
        """It may die in its callback, or hang there: by then it has heard what it hears."""
        assert program.troubles is not None
        now = self._clients.now
        seconds = program.troubles.callback(now)
        if seconds == DIES:
            self._clients.close(program, "exit")
        elif seconds:
            program.busy_until = max(program.busy_until, now) + seconds
            self._clients.later(program.busy_until - now, self.go_on)

    def _has_read(self, size: int) -> None:
        self.event.unread = max(0, self.event.unread - size)
        if self.connection is not None and self.connection.event_queue:
            self._socket.make_room()

    def read_all(self) -> None:
        """It is no longer busy."""
        self._has_read(self.event.unread)

    # Its end.

    def hang_up(self) -> None:
        """The program has died before it could say what waits in its ring."""
        self.written.clear()
        self.request.clear()
        if self.connection is not None:
            self.connection.held, self.connection.unread = [], 0
        self._socket.hang_up()

    def close(self) -> None:
        """The executive has closed the connection."""
        if self.program is not None and self.connection is not None:
            self._clients.close(self.program, self.connection.doomed or "")
