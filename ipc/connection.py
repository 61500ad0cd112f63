"""The client side of an established connection: its errors and its resources.  See also `Channel`.

Failures raise `IpcError`, an OSError whose errno the libraries convert to a cs_error_t.  Calls and sends from
several threads are serialised.  `take_event` is thread-safe too, but events are handled in order only if one
thread at a time takes them.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import os
import socket
import struct
import weakref
from typing import Final

from aisexec_ipc._channel import LIMIT_NORMAL as LIMIT_NORMAL
from aisexec_ipc._channel import Channel
from aisexec_ipc._forks import after_fork
from aisexec_ipc._ring import Ring, RingError
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.waiting import Waiter

# The highest flow level that blocks a multicast.  Other requests have LIMIT_NORMAL.
LIMIT_BULK: Final = 2

# A dead daemon can linger in the process table.  libqb also checks four times, 10 ms apart.
EXIT_CHECKS: Final = 4
EXIT_CHECK_INTERVAL: Final = 0.01


class IpcError(OSError):
    """A connection could not be made or used.  `errno` gives the cause, and the message the remedy.

    Callers catch this class and not OSError, which includes the TimeoutError of a program's signal handler.
    """


class Rings(NamedTuple):
    """The three open rings of a connection."""

    request: Ring
    response: Ring
    event: Ring


def _peer_pid(sock: socket.socket) -> int:
    credentials = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return int(struct.unpack("3i", credentials)[0])


def _identity(descriptor: int) -> tuple[int, int] | None:
    """Return the device and inode of a descriptor, or None if it is closed."""
    try:
        status = os.fstat(descriptor)
    except OSError as error:
        if error.errno != errno.EBADF:  # a signal handler's TimeoutError is an OSError, too
            raise
        return None
    return status.st_dev, status.st_ino


def _close_if_same(descriptor: int, identity: tuple[int, int] | None) -> None:
    if _identity(descriptor) == identity:
        os.close(descriptor)


class Connection(Channel):
    """A connection to one service, returned by `connect`.  Threads and greenlets may share it."""

    def __init__(
        self,
        service: str,
        sock: socket.socket,
        rings: Rings,
        max_msg_size: int,
        waiter: Waiter,
        keeps_backlog: bool = False,
    ) -> None:
        super().__init__(sock.fileno(), rings.request, rings.response, rings.event, waiter)
        self.service = service
        self.max_msg_size = max_msg_size
        self.keeps_backlog = keeps_backlog
        """False with corosync, which drops unread multicasts at a disconnect."""
        self.waiter = waiter
        self.server_pid = _peer_pid(sock)
        self._sock = sock
        self._socket_identity = _identity(sock.fileno())
        self._rings = rings
        self._owner = os.getpid()
        _connections.add(self)
        # A finalizer can keep this object alive.  This reference stops the same collection from closing the
        # socket, whose number the channel would go on using.
        weakref.finalize(self, id, sock).atexit = False

    def fileno(self) -> int:
        """Return a descriptor for select or poll that is readable while events are pending.

        Raises IpcError (EBADF) if the connection is closed.
        """
        self.check_usable()
        return self._sock.fileno()

    @property
    def has_news(self) -> bool:
        """True if an event is pending, or if the connection is broken.  This neither blocks nor reads."""
        try:
            return self.is_broken or self._rings.event.pending() > 0
        except (RingError, ValueError):  # another thread has just closed the ring
            return True

    @property
    def has_unread_requests(self) -> bool:
        """True unless the daemon is known to have read all requests.  It may have exited meanwhile."""
        try:
            return self._rings.request.pending() > 0
        except (RingError, ValueError):
            return True

    def split_payloads(self, responses: dict[int, int], events: dict[int, int]) -> None:
        """Read these kinds of long messages as `SplitMessage`.  See `Ring.payload_size_offsets`."""
        self._rings.response.payload_size_offsets = responses
        self._rings.event.payload_size_offsets = events

    @property
    def closed_here(self) -> bool:
        """True after close() in this process."""
        return self._closed and not self._foreign

    @property
    def is_inherited(self) -> bool:
        """True in a forked child of the process that has connected."""
        return self._foreign

    def _unusable(self) -> IpcError:
        if self._foreign:
            return IpcError(
                errno.EBADF,
                f"this connection to service {self.service!r} belongs to process {self._owner}: "
                "open a new one after fork",
            )
        return IpcError(errno.EBADF, f"this connection to service {self.service!r} is closed")

    def _try_again(self, reason: str) -> IpcError:
        return IpcError(errno.EAGAIN, f"service {self.service!r} {reason}")

    def _ring_failed(self, error: RingError) -> IpcError:
        return IpcError(error.errno or errno.EIO, str(error))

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
            with contextlib.suppress(RingError):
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
        """Drop a forked child's reference to the socket, and leave the rings to the parent.

        A dead socket takes its number, because gevent's libev aborts if a watched descriptor is closed.
        """
        self._disown()
        descriptor = self._sock.detach()
        if _identity(descriptor) != self._socket_identity:
            return  # the program closed it before the fork was noticed, and may have reused the number
        try:
            dead = _socket.socket(socket.AF_UNIX)  # gevent does not patch this class
        except OSError:
            os.close(descriptor)
            return
        with contextlib.closing(dead):
            os.dup2(dead.fileno(), descriptor, inheritable=False)
        weakref.finalize(self, _close_if_same, descriptor, _identity(descriptor)).atexit = False


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


def _abandon_all() -> None:
    for connection in list(_connections):
        connection._abandon()
    _connections.clear()


# A child's copy of the descriptor would hide the parent's exit from the daemon.
after_fork(_abandon_all)
