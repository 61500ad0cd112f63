"""The part of a client's connection that every request and event passes.

A request or an event goes through a ring, and one notification byte through the socket.  The methods keep the
GIL except while they wait, so only sending needs a lock.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Any, Final

from aisexec_ipc._ring import Ring
from aisexec_ipc.layout import Buffer
from aisexec_ipc.waiting import Waiter

ALIVE_CHECK_INTERVAL: Final[float]
"""While it waits for the daemon, the client checks this often whether that has exited."""
LIMIT_NORMAL: Final[int]
"""The highest flow level that blocks an ordinary request."""

class Channel:
    """The base class of `Connection`, which builds the exceptions and implements `_tear_down`."""

    _send_lock: Final[AbstractContextManager[Any]]
    _users: Final[int]
    _closed: Final[bool]
    _foreign: Final[bool]
    _unanswered: int
    """The responses that have not been read.  After an interruption there may be more than one."""

    def __init__(self, fd: int, requests: Ring, events: Ring, waiter: Waiter) -> None: ...
    @property
    def closed(self) -> bool:
        """True after close(), and in a forked child."""

    @property
    def is_broken(self) -> bool:
        """True if the connection is closed, or if the daemon has closed it or exited."""

    def _is_gone(self) -> bool: ...
    def check_usable(self) -> None:
        """Raise IpcError (EBADF) if the connection is closed or was inherited through a fork."""

    def _enter(self) -> None:
        """Keep the descriptor and the rings open until `_leave`.  Raises as `check_usable` does."""

    def _leave(self) -> None: ...
    def _enter_last(self) -> bool:
        """Enter, and mark the connection as closed.  Return False, and do nothing, if it was closed."""

    def _disown(self) -> None:
        """Mark the connection as that of the parent process."""

    def send(self, parts: Sequence[Buffer] | Buffer, *, limit: int = ..., wait: bool = True) -> None:
        """Send a request that has no response.  Raises the errors of `Connection.call`.

        If `wait` is False and the socket is full, raise EAGAIN instead of blocking.
        """

    def send_some(self, messages: list[bytes]) -> int:
        """Like `send`, for as many of these requests as the ring takes.  Return their number.

        One system call announces them all, so the daemon wakes up only once.
        """

    def _post(self, parts: Sequence[Buffer] | Buffer, limit: int, answered: bool, wait: bool) -> None:
        """Write a request and announce it.  The caller has entered."""

    def _announce(self) -> None:
        """Send one notification byte per request.  The daemon reads the ring only when they arrive."""

    def take_event(self) -> bytes | None:
        """Return the next event, or None.  Call `acknowledge` after a run of events.

        Raises IpcError with EBADF if closed, and with EBADMSG or EIDRM if the shared memory is corrupt.
        """

    def acknowledge(self, leave: int = 0) -> None:
        """Read the notification bytes of handled events, so that only new events make the socket readable.

        This takes no lock, because the garbage collector may call it while this thread holds one.
        leave: the number of these bytes that stay on the socket.
        """

    def wait_event(self, timeout: float | None) -> bool:
        """Wait up to `timeout` seconds (None: indefinitely) for an event.  Return False on timeout.

        Raises IpcError with ENOTCONN if the daemon has exited and no events remain, and with EBADF if this
        process closes the connection.
        """
