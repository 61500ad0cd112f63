"""The client library's side of a simulated connection: its rings and the sequencing of requests."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.server.connection import NO_MULTICASTS, Connection
from aisexec_tools.sim.cluster._memory_ring import MemoryRing
from aisexec_tools.sim.cluster.sockets import Socket
from aisexec_tools.sim.programs.callback_faults import DIES
from aisexec_tools.sim.programs.program import REQUESTS_AT_ONCE, Pending, Program

REACTION: Final = 0.00003
"""Seconds between a client's receiving something and its next request."""

RETRY_AFTER: Final = 0.01
"""Seconds after which a client retries a request that returned TRY_AGAIN."""


class Clients(Protocol):
    """The interface that a connection needs from its node's set of clients."""

    programs: dict[int, Program]
    """The node's programs, by connection id."""
    requests_taken: int

    @property
    def now(self) -> float: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    def on_request_written(self, client: Client, request: bytes) -> None:
        """Note that a request was written to the client's ring."""

    def record_delay(self, client: Client, others: int) -> None:
        """Note that `others` requests of other clients were served while this client waited."""

    def close(self, program: Program, how: str) -> None:
        """Remove a program whose connection has ended."""


class Client:
    """One program's connection. The program is looked up by connection id, so that tests can replace it."""

    directory = ""
    event_size = MESSAGE_SIZE

    def __init__(self, clients: Clients, socket: Socket) -> None:
        self._clients = clients
        self._socket = socket
        self.request = MemoryRing(MESSAGE_SIZE)
        self.response = MemoryRing(MESSAGE_SIZE, self._answered)
        self.event = MemoryRing(MESSAGE_SIZE, self.dispatch_events)
        self.written: deque[Pending] = deque()
        """Requests that the daemon has not read yet."""
        self.connection: Connection | None = None
        self._send_scheduled = False
        self._events_received = 0
        self._after: deque[tuple[int, Callable[[], None]]] = deque()
        """Deferred actions, each with the event count at which it runs."""
        self._next_since = 0
        """The node's count of served requests when this client's next request reached the head of its ring.
        """

    @property
    def program(self) -> Program | None:
        """The program that owns the connection, or None after it has exited."""
        return None if self.connection is None else self._clients.programs.get(self.connection.id)

    # Requests.

    def advance(self) -> None:
        """Write the program's next requests, unless it awaits a response or has too many outstanding."""
        self._send_scheduled = False
        program = self.program
        if program is None or len(self.written) >= REQUESTS_AT_ONCE or self._awaits_response:
            return
        count = 0
        if not self.written:
            self._next_since = self._clients.requests_taken
        for request in program.next_requests():
            pending = program.todo[0]
            if pending.what == "send" and self.request.flow_level >= NO_MULTICASTS:
                break
            own = bytes(memoryview(request))  # a unique copy: the request is later recognised by its identity
            if not self.request.write(own):
                break
            self._clients.on_request_written(self, own)
            program.todo.popleft()
            self.written.append(pending)
            count += 1
        if count:
            self._socket.announce(count)
        elif program.todo and program.can_send:
            self._schedule_send(RETRY_AFTER)

    @property
    def _awaits_response(self) -> bool:
        """True if the last written request awaits a response."""
        return bool(self.written) and self.written[-1].answered

    def wake(self) -> None:
        """Schedule sending, because the program has new requests."""
        self._schedule_send(REACTION)

    def _schedule_send(self, delay: float) -> None:
        if not self._send_scheduled:
            self._send_scheduled = True
            self._clients.later(delay, self.advance)

    def taken(self) -> None:
        """Handle the daemon's reading of the next request."""
        program = self.program
        if program is None or not self.written:
            return
        taken = self._clients.requests_taken
        self._clients.record_delay(self, taken - self._next_since - 1)
        self._next_since = taken
        program.todo.appendleft(self.written.popleft())
        program.taken(1)
        if program.todo and program.awaited is None and 2 * len(self.written) < REQUESTS_AT_ONCE:
            self._schedule_send(REACTION)

    # Responses and events.

    def _answered(self) -> None:
        message = self.response.read()
        program = self.program
        if program is None or message is None:
            return
        program.answer(message)
        if program.backing_off:
            self._clients.later(RETRY_AFTER, self._end_backoff)
        elif program.todo:
            self._schedule_send(REACTION)

    def _end_backoff(self) -> None:
        if self.program is not None:
            self.program.backing_off = False
            self.advance()

    def dispatch_events(self) -> None:
        """Dispatch all pending events. Their ring space stays occupied while the program is in a callback."""
        while (program := self.program) is not None and (event := self.event.read()) is not None:
            program.event(event)
            self._events_received += 1
            while self._after and self._after[0][0] <= self._events_received:
                self._after.popleft()[1]()
            if program.callback_faults is not None:
                self._apply_callback_fault(program)
            if program.busy:
                self.event.unread += len(event)
                seconds = program.busy_until - self._clients.now
                self._clients.later(seconds, partial(self._has_read, len(event)))

    def after_events(self, count: int, action: Callable[[], None]) -> None:
        """Run an action after the program has received `count` more events."""
        self._after.append((self._events_received + count, action))

    def _apply_callback_fault(self, program: Program) -> None:
        """Apply the program's injected fault: it may die or hang in the callback that it has just received.
        """
        assert program.callback_faults is not None
        now = self._clients.now
        seconds = program.callback_faults.callback(now)
        if seconds == DIES:
            self._clients.close(program, "exit")
        elif seconds:
            program.busy_until = max(program.busy_until, now) + seconds
            self._clients.later(program.busy_until - now, self.advance)

    def _has_read(self, size: int) -> None:
        self.event.unread = max(0, self.event.unread - size)
        if self.connection is not None and self.connection.event_queue:
            self._socket.make_room()

    def read_all(self) -> None:
        """Free the ring space of all dispatched events."""
        self._has_read(self.event.unread)

    # Disconnection.

    def hang_up(self) -> None:
        """Disconnect a dead program and discard its unread requests."""
        self.written.clear()
        self.request.clear()
        if self.connection is not None:
            self.connection.held, self.connection.unread = [], 0
        self._socket.hang_up()

    def close(self) -> None:
        """Handle the daemon's closing of the connection."""
        if self.program is not None and self.connection is not None:
            self._clients.close(self.program, self.connection.close_reason or "")
