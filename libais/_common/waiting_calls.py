"""Calls that wait for other programs.  Each uses a separate connection, so that it blocks no other call.

If a greenlet is waiting for a lock, a job or an event during a fork, only the parent continues it.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable, Sequence
from typing import Protocol, TypeVar

from aisexec_ipc.addresses import using_directory
from aisexec_ipc.client import connect
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer, Layout
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.waiting import Waiter
from libais._common.finalizers import postponable_ending
from libais._common.finalizing import finalizing
from libais._common.handle import ServiceHandle
from libais.errors import BadHandleError, CsException, from_code, from_os_error


class WaitingCalls:
    """A pool of connections for blocking calls, with one connection for each concurrently waiting thread."""

    def __init__(self, connect: Callable[[], Connection], waiter: Waiter) -> None:
        self._connect = connect
        self._lock = waiter.lock()
        self._idle: list[Connection] = []
        self._busy: weakref.WeakSet[Connection] = weakref.WeakSet()
        """It is weak, so that a connection closes if an interrupted call fails to return it."""
        self._closed = False

    def call(
        self,
        request: bytes,
        late: Callable[[bytes], object] | None = None,
        cancel: Callable[[], object] | None = None,
    ) -> bytes:
        """Send a request and wait indefinitely for its response.

        Raises IpcError as `Connection.call` does.  An interrupted call closes its connection, which cancels
        it.
        late: receives a response that arrives despite the interruption.
        cancel: called on interruption, to make the daemon respond at once.
        """
        connection: Connection | None = None
        try:
            connection = self._take()
            answer = connection.call(request, late=late)
        except IpcError:
            self._drop(connection)
            raise
        except BaseException:
            try:
                if cancel is not None:
                    with contextlib.suppress(CsException, OSError):
                        cancel()
                        connection = connection or self._take()
                        if connection.has_unanswered:
                            connection.settle()
                        elif late is not None:  # the request was not sent, but its result may be ready
                            late(connection.call(request))
            finally:
                self._drop(connection)
            raise
        with self._lock:
            self._busy.discard(connection)
            if not self._closed:
                self._idle.append(connection)
                return answer
        connection.close()
        return answer

    def _drop(self, connection: Connection | None) -> None:
        if connection is None:
            return
        with self._lock:
            self._busy.discard(connection)
        connection.close()

    def _take(self) -> Connection:
        with self._lock:
            connection = self._idle.pop() if self._idle else None
        if connection is None:
            connection = self._connect()
        with self._lock:
            self._busy.add(connection)
            closed = self._closed
        if closed:
            connection.close()  # the call on it then raises
        return connection

    def close(self) -> None:
        """Close all connections.  Blocked calls raise an error."""
        with self._lock:
            self._closed = True
            connections = [*self._idle, *self._busy]
            self._idle.clear()
        for connection in connections:
            with contextlib.suppress(IpcError):
                connection.close()


class Outcome(Protocol):
    """A response whose `ticket` is non-zero if the client must wait for the final result."""

    @property
    def ticket(self) -> int: ...


E = TypeVar("E")
T = TypeVar("T", bound=Outcome)


class WaitingHandle(ServiceHandle[E]):
    """A handle of a service with calls that can block, such as acquiring a lock or receiving a message."""

    def __init__(
        self, service: str, *, retry_for: float, connect_timeout: float | None, waiter: Waiter | None
    ) -> None:
        super().__init__(service, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self._waiting = WaitingCalls(lambda: self._connect_again(service), self._waiter)

    def _connect_again(self, service: str) -> Connection:
        with using_directory(self._directory):
            connection = connect(service, max_msg_size=self._message_size, waiter=self._waiter)
        return self._with_split_payloads(connection)

    @postponable_ending
    @finalizing
    def close(self) -> None:
        """Disconnect and release everything. Blocked calls raise BadHandleError. It is safe to repeat."""
        super().close()
        if hasattr(self, "_waiting"):
            self._waiting.close()

    def _settle(self, what: str) -> None:
        """Wait for the response to an interrupted request, if there is one, and pass it to its `late`."""
        if self._connection.has_unanswered:
            try:
                self._connection.settle()
            except IpcError as error:
                raise from_os_error(error, what) from None

    def _resolve(
        self,
        what: str,
        parts: Sequence[Buffer] | Buffer,
        layout: Layout[T],
        wait: Callable[[int], bytes],
        late: Callable[[bytes], object] | None = None,
        cancel: Callable[[int], object] | None = None,
    ) -> tuple[T, bytes]:
        """Send a request and return its final result, both unpacked and as bytes.

        If the response carries a ticket, wait for the result on a separate connection.
        wait: builds the request that waits for a ticket.
        late, cancel: see `WaitingCalls.call`.  `cancel` is called with the ticket.
        """
        answer = self._request(what, parts, late=late)
        outcome = self._unpack(what, layout, answer)
        if not outcome.ticket:
            return outcome, answer
        answer = self._redeem(what, outcome.ticket, wait, late, cancel)
        return self._unpack(what, layout, answer), answer

    def _redeem(
        self,
        what: str,
        ticket: int,
        wait: Callable[[int], bytes],
        late: Callable[[bytes], object] | None,
        cancel: Callable[[int], object] | None,
    ) -> bytes:
        """Wait for the result of a ticket on a separate connection.  See `_resolve`."""
        try:
            answer = self._waiting.call(wait(ticket), late, cancel and (lambda: cancel(ticket)))
        except IpcError as error:
            if self.closed:
                raise BadHandleError(f"{what}: the handle was closed") from None
            raise from_os_error(error, what) from None
        code = self._unpack(what, RESPONSE_HEADER, answer).error
        if code != CsError.OK:
            raise from_code(code, what)
        return answer
