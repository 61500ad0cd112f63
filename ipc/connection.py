"""The client side of an established connection: requests, events and closing.

Failures raise `IpcError`, an OSError whose errno the libraries convert to a cs_error_t.  Calls and sends from
several threads are serialised.  `take_event` is thread-safe too, but events are handled in order only if one
thread at a time takes them.
"""

from __future__ import annotations

import contextlib
import errno
import os
import select
import socket
import struct
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from aisexec_ipc import deadline
from aisexec_ipc._ring import Ring, RingError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.waiting import Waiter, poll_now

# While waiting for a response, the client checks this often whether the daemon has exited.
ALIVE_CHECK_INTERVAL: Final = 0.25

# The highest flow level that blocks a request.  Level 2 blocks only multicasts.
LIMIT_NORMAL: Final = 1
LIMIT_BULK: Final = 2

# A dead daemon can linger in the process table.  libqb also checks four times, 10 ms apart.
EXIT_CHECKS: Final = 4
EXIT_CHECK_INTERVAL: Final = 0.01

GONE_FLAGS: Final = select.POLLHUP | select.POLLERR | select.POLLNVAL


class IpcError(OSError):
    """A connection could not be made or used.  `errno` gives the cause, and the message the remedy."""


class Rings(NamedTuple):
    """The three open rings of a connection."""

    request: Ring
    response: Ring
    event: Ring


def _peer_pid(sock: socket.socket) -> int:
    credentials = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return int(struct.unpack("3i", credentials)[0])


class Connection:
    """A connection to one service, returned by `connect`.  Threads and greenlets may share it."""

    def __init__(
        self, service: str, sock: socket.socket, rings: Rings, max_msg_size: int, waiter: Waiter
    ) -> None:
        self.service = service
        self.max_msg_size = max_msg_size
        self.has_small_response_ring = rings.response.max_msg_size < max_msg_size
        """False with a daemon of release 1.4.0, which ignores the requested ring sizes."""
        self.waiter = waiter
        self.server_pid = _peer_pid(sock)
        self._sock = sock
        self._rings = rings
        self._call_lock = waiter.lock()
        self._send_lock = waiter.lock()
        self._event_lock: Any = waiter.lock()
        self._state_lock = waiter.lock()
        self._users = 0
        self._closed = False
        self._owner = os.getpid()
        self._foreign = False
        self._hung_up = False
        # These count requests whose notification byte is not yet sent, responses not yet read (more than one
        # after an interruption), and events taken whose notification byte is still on the socket.
        self._unannounced = 0
        self._unanswered = 0
        self._unreceived = 0
        self._late: Callable[[bytes], object] | None = None
        """The callback that receives the response to an interrupted call.  See `call`."""
        _connections.add(self)

    def fileno(self) -> int:
        """Return a descriptor for select or poll that is readable while events are pending.

        Raises IpcError (EBADF) if the connection is closed.
        """
        self.check_usable()
        return self._sock.fileno()

    @property
    def closed(self) -> bool:
        """True after close(), and in a forked child."""
        return self._closed or self._foreign

    @property
    def closed_here(self) -> bool:
        """True after close() in this process."""
        return self._closed and not self._foreign

    @property
    def is_broken(self) -> bool:
        """True if the connection is closed, or if the daemon has closed it or exited."""
        return self._closed or self._foreign or self._is_gone()

    @property
    def has_unanswered(self) -> bool:
        """True while a call waits for its response, or the response to an interrupted call is unread."""
        return self._unanswered > 0

    # --- requests ---------------------------------------------------------------------------------

    def call(
        self,
        parts: Sequence[Buffer] | Buffer,
        *,
        limit: int = LIMIT_NORMAL,
        late: Callable[[bytes], object] | None = None,
    ) -> bytes:
        """Send a request and wait for its response, for as long as the current `deadline` allows.

        parts: the whole request, including its header.
        limit: LIMIT_NORMAL or LIMIT_BULK.
        late: if this call is interrupted, the next call passes the missed response to `late`.
        Raises IpcError with EAGAIN (ring full or flow control; nothing was sent), EMSGSIZE, ENOTCONN (the
        daemon has exited) or EBADF (closed by this process).
        """
        self._enter()
        try:
            with self._turn():
                if self._unanswered:
                    self._take_late()
                self._late = late
                with self._send_lock:
                    self._post(parts, limit, answered=True, wait=True)
                return self._await_response()
        finally:
            self._leave()

    def _turn(self) -> contextlib.AbstractContextManager[object]:
        """Return a context that excludes other calls."""
        return self._call_lock if deadline.current.get() is None else deadline.holding(self._call_lock)

    def settle(self) -> None:
        """Wait for the response to an interrupted call and pass it to that call's `late`.

        Raises the errors of `call`.
        """
        self._enter()
        try:
            with self._turn():
                self._take_late()
        finally:
            self._leave()

    def _take_late(self) -> None:
        """Read the responses to calls that were interrupted by a signal or a greenlet kill."""
        while self._unanswered:
            with self._send_lock:
                self._announce()
            response = self._await_response()
            if self._late is not None:
                self._late(response)

    def send(
        self, parts: Sequence[Buffer] | Buffer, *, limit: int = LIMIT_NORMAL, wait: bool = True
    ) -> None:
        """Send a request that has no response.  Raises the errors of `call`.

        If `wait` is False and the socket is full, raise EAGAIN instead of blocking.
        """
        self._enter()
        try:
            with self._send_lock:
                self._post(parts, limit, answered=False, wait=wait)
        finally:
            self._leave()

    def _post(self, parts: Sequence[Buffer] | Buffer, limit: int, *, answered: bool, wait: bool) -> None:
        ring = self._rings.request
        try:
            if ring.ref_count != 2:
                raise self._gone()
            level = ring.flow_level
            if 0 < level <= limit:
                raise IpcError(
                    errno.EAGAIN,
                    f"service {self.service!r} is not accepting requests (flow level {level}): "
                    "its send queue is full or the membership is changing",
                )
            if not wait and not poll_now(self._sock.fileno(), select.POLLOUT) & select.POLLOUT:
                raise IpcError(errno.EAGAIN, f"service {self.service!r} does not keep up with requests")
            if not ring.write(parts):
                raise IpcError(errno.EAGAIN, f"request ring of service {self.service!r} is full")
        except RingError as error:
            raise IpcError(error.errno or errno.EIO, str(error)) from None
        self._unannounced += 1
        self._unanswered += answered
        self._announce()

    def _announce(self) -> None:
        """Send one notification byte per request.  The daemon reads the ring only when they arrive."""
        while self._unannounced:
            try:
                self._unannounced -= self._sock.send(b"\0" * self._unannounced, socket.MSG_NOSIGNAL)
            except BlockingIOError:
                flags = deadline.poll(self.waiter, self._sock.fileno(), select.POLLOUT, ALIVE_CHECK_INTERVAL)
                if flags & GONE_FLAGS:
                    raise self._gone() from None
            except OSError:
                raise self._gone() from None

    def _await_response(self) -> bytes:
        ring = self._rings.response
        bound = deadline.current.get()
        try:
            response = None
            while response is None:
                pause = ALIVE_CHECK_INTERVAL if bound is None else bound.check()
                response = self.waiter.response(ring, pause)
                if response is None and self._is_gone():
                    # The daemon may have responded just before it exited.
                    response = ring.read()
                    if response is None:
                        raise self._gone()
        except RingError as error:
            raise IpcError(error.errno or errno.EIO, str(error)) from None
        self._unanswered -= 1
        return response

    # --- events -----------------------------------------------------------------------------------

    def take_event(self) -> bytes | None:
        """Return the next event, or None.  Call `acknowledge` after a run of events.

        Raises IpcError with EBADF if closed, and with EBADMSG or EIDRM if the shared memory is corrupt.
        """
        self._enter()
        try:
            with self._event_lock:
                event = self._rings.event.read()
                if event is not None:
                    self._unreceived += 1
                return event
        except RingError as error:
            raise IpcError(error.errno or errno.EIO, str(error)) from None
        finally:
            self._leave()

    def acknowledge(self, leave: int = 0) -> None:
        """Read the notification bytes of handled events, so that only new events make the socket readable.

        This waits for no lock, because the garbage collector may call it while this thread holds one.  The
        next wait for an event reads what is left.
        leave: the number of these bytes that stay on the socket.
        """
        self.check_usable()
        if self._event_lock.acquire(blocking=False):
            try:
                self._enter()
                try:
                    if self._unreceived > leave:
                        self._unreceived -= self._receive(self._unreceived - leave)
                finally:
                    self._leave()
            finally:
                self._event_lock.release()

    def wait_event(self, timeout: float | None) -> bool:
        """Wait up to `timeout` seconds (None: indefinitely) for an event.  Return False on timeout.

        Raises IpcError with ENOTCONN if the daemon has exited and no events remain, and with EBADF if this
        process closes the connection.
        """
        end = None if timeout is None else time.monotonic() + timeout
        self._enter()
        try:
            flags = 0
            while True:
                with self._event_lock:
                    if self._event_pending():
                        return True
                    if self._unreceived:
                        self._unreceived -= self._receive(self._unreceived)
                    elif flags:
                        self._receive(1)  # a notification byte without an event would cause a busy loop
                        flags = 0
                        continue  # its event may have arrived just now
                left = None if end is None else max(0.0, end - time.monotonic())
                flags = deadline.poll(self.waiter, self._sock.fileno(), select.POLLIN, left)
                self.check_usable()
                if flags & GONE_FLAGS:
                    if self._event_pending():
                        return True
                    raise self._gone()
                if not flags:
                    return False
        finally:
            self._leave()

    def _event_pending(self) -> bool:
        try:
            return self._rings.event.pending() > 0
        except RingError as error:
            raise IpcError(error.errno or errno.EIO, str(error)) from None

    def _receive(self, count: int) -> int:
        try:
            return len(self._sock.recv(count))
        except OSError:
            return 0

    # --- life cycle -------------------------------------------------------------------------------

    def close(self) -> None:
        """Disconnect.  Threads blocked on the connection get IpcError.  A second call has no effect."""
        if self.closed:
            return
        with self._state_lock:
            if self._closed:
                return
            self._closed = True
            self._hung_up = self._is_gone()
            idle = self._users == 0
            # This wakes polling threads.  The descriptor stays open until its last user has finished.
            with contextlib.suppress(OSError):
                self._sock.shutdown(socket.SHUT_RDWR)
        if idle:
            self._tear_down()

    @contextlib.contextmanager
    def pinned(self) -> Iterator[int]:
        """Yield the descriptor, and keep it from being closed and reused inside the `with` block."""
        self._enter()
        try:
            yield self._sock.fileno()
        finally:
            self._leave()

    def _enter(self) -> None:
        """Keep the descriptor and the rings open until `_leave`.  A context manager would cost more calls."""
        # Check before locking, because another thread may have held the lock at the time of a fork.
        if self._foreign:
            self.check_usable()
        with self._state_lock:
            if self._closed:
                self.check_usable()
            self._users += 1

    def _leave(self) -> None:
        with self._state_lock:
            self._users -= 1
            last = self._closed and self._users == 0
        if last:
            self._tear_down()

    def check_usable(self) -> None:
        """Raise IpcError (EBADF) if the connection is closed or was inherited through a fork."""
        if self._foreign:
            raise IpcError(
                errno.EBADF,
                f"this connection to service {self.service!r} belongs to process {self._owner}: "
                "open a new one after fork",
            )
        if self._closed:
            raise IpcError(errno.EBADF, f"this connection to service {self.service!r} is closed")

    def _is_gone(self) -> bool:
        return bool(poll_now(self._sock.fileno(), 0) & GONE_FLAGS)

    def _gone(self) -> IpcError:
        if self._closed:
            return IpcError(errno.EBADF, f"this connection to service {self.service!r} was closed")
        return IpcError(
            errno.ENOTCONN,
            f"the daemon (process {self.server_pid}) closed the connection to service {self.service!r} "
            "or has exited: connect again",
        )

    def _tear_down(self) -> None:
        _connections.discard(self)
        self._sock.close()
        unlink = self._hung_up and self._server_is_dead()
        directory = os.path.dirname(self._rings.request.base)
        for ring in self._rings:
            with contextlib.suppress(OSError):
                ring.close(unlink=unlink)
        if unlink:
            with contextlib.suppress(OSError):
                os.rmdir(directory)

    def _server_is_dead(self) -> bool:
        """Return whether the daemon has exited, in which case the client must remove the ring files."""
        if self.server_pid <= 0:
            return False
        for attempt in range(EXIT_CHECKS):
            if attempt:
                self.waiter.sleep(EXIT_CHECK_INTERVAL)
            try:
                os.kill(self.server_pid, 0)
            except ProcessLookupError:
                return True
            except OSError:
                return False
        return False

    def _abandon(self) -> None:
        """Close a forked child's copy of the descriptor, and leave the rings to the parent."""
        self._foreign = True
        self._sock.close()


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


def _abandon_all() -> None:
    for connection in list(_connections):
        connection._abandon()
    _connections.clear()


# A child's copy of the descriptor would hide the parent's exit from the daemon.
os.register_at_fork(after_in_child=_abandon_all)
