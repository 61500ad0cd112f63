"""Waits for the daemon at the end of a handle's `close`.

The daemon closes its end of a connection when it has queued the connection's multicasts and releases ahead of
all later requests.  The wait comes after everything else that `close` does, so that the program's locks read
as lost by the time they pass on, and so that several handles share one timeout.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import functools
import os
import select
import time
from collections.abc import Callable
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, TypeVar

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally, Override
from aisexec_ipc.connection import Connection
from aisexec_ipc.limits import FINALIZE_TIMEOUT
from aisexec_ipc.waiting import is_in_gevent_hub
from libais._common import publishers

if TYPE_CHECKING:
    import asyncio

RELEASING_SERVICES: Final = frozenset({"amf", "ckpt", "cpg", "evs", "evt", "lck", "msg"})
"""The services in which other clients can notice the end of a connection."""

CANNOT_COPY: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.EBADF})
"""No descriptor is left, or another thread has closed the connection.  `close` then does not wait."""

NOTIFICATIONS_AT_ONCE: Final = 65536

T = TypeVar("T")


class HalfClosed:
    """A copy of a connection's socket, on which the daemon's close can be awaited."""

    def __init__(self, connection: Connection) -> None:
        self.waiter = connection.waiter
        self.sock = _socket.socket(fileno=os.dup(connection.fileno()))  # gevent does not patch this class
        self.sock.setblocking(False)  # whatever the program's default timeout is

    def has_ended(self) -> bool:
        """Discard the notifications of events, and return whether the daemon has closed its end."""
        try:
            return not self.sock.recv(NOTIFICATIONS_AT_ONCE)
        except BlockingIOError:
            return False
        except ConnectionError:
            return True

    def close(self) -> None:
        """Shut the socket, which wakes the threads that poll it even if the daemon hangs."""
        if self.sock.fileno() >= 0:
            with contextlib.suppress(ConnectionError):
                self.sock.shutdown(_socket.SHUT_RDWR)
            self.sock.close()


class Finalization:
    """The sockets that one call of `close` waits for, and the time at which it gives up."""

    def __init__(self, timeout: float) -> None:
        self.sockets: list[HalfClosed] = []
        self.end = time.monotonic() + timeout

    def wait(self) -> None:
        """Wait until the daemon has closed the sockets so far.  `libais.timeout` shortens the wait."""
        if is_in_gevent_hub():
            return  # a signal handler can run there, and must not block
        with contextlib.suppress(deadline.Expired):  # `close` never fails
            for socket in self.sockets:
                while not socket.has_ended() and (left := self.end - time.monotonic()) > 0:
                    deadline.poll(socket.waiter, socket.sock.fileno(), select.POLLIN, left)

    def close(self) -> None:
        for socket in self.sockets:
            socket.close()


_current: Final[ContextVar[Finalization | None]] = ContextVar("finalization", default=None)
"""The finalization of the outermost `close` in this thread or task."""


def disconnect(connection: Connection) -> None:
    """Close a connection, and leave the wait for the daemon to the enclosing `finalizing` method."""
    finalization = _current.get()
    if finalization is not None and connection.service in RELEASING_SERVICES and not connection.is_broken:
        try:
            finalization.sockets.append(HalfClosed(connection))
            connection.close(only_sending=True)
        except OSError as error:
            if error.errno not in CANNOT_COPY:  # a signal handler's TimeoutError is an OSError, too
                raise
    connection.close()


def finalizing(close: Callable[[T], None]) -> Callable[[T], None]:
    """Decorate a `close` method, so that it waits for the daemon unless its caller is going to."""

    @functools.wraps(close)
    def close_and_wait(self: T) -> None:
        if _current.get() is not None:
            close(self)
            return
        finalization = Finalization(FINALIZE_TIMEOUT)
        with Finally(finalization.close):
            with Override(_current, finalization):
                close(self)
            finalization.wait()

    return close_and_wait


def wait_for_disconnects() -> None:
    """Wait for the connections that the enclosing `finalizing` method has closed, within its timeout."""
    finalization = _current.get()
    assert finalization is not None
    finalization.wait()


def wait_for_events(connection: Connection) -> None:
    """Wait as `publishers.confirm` does, within the timeout of the enclosing `finalizing` method."""
    finalization = _current.get()
    assert finalization is not None
    if publishers.unconfirmed(connection) and not is_in_gevent_hub():
        limit = deadline.Deadline(finalization.end - time.monotonic())
        with contextlib.suppress(deadline.Expired), limit:  # `close` never fails
            publishers.confirm(connection)


def close_without_waiting(close: Callable[[], None]) -> None:
    """Call a `close` method for which the program has not asked, and which so must not delay it."""
    finalization = Finalization(0.0)
    with Finally(finalization.close), Override(_current, finalization):
        close()


async def afinalize(close: Callable[[], None]) -> None:
    """Call a `close` method, and wait for the daemon without blocking the asyncio loop."""
    import asyncio  # imported late, because it slows down short commands

    from libais._common.waking import until_ready

    finalization = Finalization(FINALIZE_TIMEOUT)
    with Finally(finalization.close):
        with Override(_current, finalization):
            close()
        loop = asyncio.get_running_loop()
        for socket in finalization.sockets:
            while not socket.has_ended() and (left := finalization.end - time.monotonic()) > 0:
                ready: asyncio.Future[None] = loop.create_future()
                with Finally(loop.remove_reader, socket.sock.fileno()):
                    loop.add_reader(socket.sock.fileno(), _set_ready, ready)
                    await until_ready(ready, left)


def _set_ready(ready: asyncio.Future[None]) -> None:
    if not ready.done():
        ready.set_result(None)
