"""The part of a client's connection that every request and event passes.

A request or an event goes through a ring, and one notification byte through the socket.  The methods keep the
GIL except while they wait, so only requests need locks.  A message is counted in the same compiled call that
moves it, where no signal handler can run in between.
"""

from asyncio import AbstractEventLoop
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any, Final, TypeVar

from aisexec_ipc._ring import Ring
from aisexec_ipc.layout import Buffer
from aisexec_ipc.waiting import Waiter

_T = TypeVar("_T")

ALIVE_CHECK_INTERVAL: Final[float]
"""While it waits for the daemon, the client checks this often whether that has exited."""
LIMIT_NORMAL: Final[int]
"""The highest flow level that blocks an ordinary request."""

class Channel:
    """The base class of `Connection`, which builds the exceptions and implements `_tear_down`."""

    _send_lock: Final[AbstractContextManager[Any]]
    _call_lock: Final[AbstractContextManager[Any]]
    _users: Final[int]
    _closed: Final[bool]
    _foreign: Final[bool]
    """True in a forked child.  Like every other use of the connection, reading it calls `notice_fork`."""
    _hung_up: Final[bool]
    """True if the daemon had closed the connection before this process did."""
    has_unanswered: Final[bool]
    """True while a call waits for its response, or the response to an interrupted call is unread."""
    lowest_serial: int
    """`try_send` refuses a request with a lower `serial`."""

    def __init__(self, fd: int, requests: Ring, responses: Ring, events: Ring, waiter: Waiter) -> None: ...
    @property
    def closed(self) -> bool:
        """True after close(), and in a forked child."""

    @property
    def is_broken(self) -> bool:
        """True if the connection is closed, or if the daemon has closed it or exited."""

    def _is_gone(self) -> bool: ...
    def check_usable(self) -> None:
        """Raise IpcError (EBADF) if the connection is closed or was inherited through a fork."""

    def pinned(self) -> AbstractContextManager[int]:
        """Return a context that yields the descriptor, and keeps it from being closed and reused."""

    def close(self, *, only_sending: bool = False) -> None:
        """Disconnect.  Threads blocked on the connection get IpcError.  A second call has no effect.

        only_sending: leave the socket's other direction to the daemon, whose close then wakes those threads.
        """

    def _disown(self) -> None:
        """Stop using the descriptor in a forked child."""

    def call(
        self,
        parts: Sequence[Buffer] | Buffer,
        *,
        limit: int = ...,
        late: Callable[[bytes], object] | None = None,
        on_response: Callable[[bytes], object] | None = None,
    ) -> bytes:
        """Send a request and wait for its response, for as long as the current `deadline` allows.

        parts: the whole request, including its header.
        limit: LIMIT_NORMAL or LIMIT_BULK.
        late: if the wait is interrupted, the next call passes the missed response to `late`.
        on_response: a step (see `_cleanup`) that always gets the response, in this call or in the next.
        Raises IpcError with EAGAIN (ring full or flow control; nothing was sent), EMSGSIZE, ENOTCONN (the
        daemon has exited) or EBADF (closed by this process).
        """

    def settle(self) -> None:
        """Wait for the response to an interrupted call, and pass it on.  Raises the errors of `call`."""

    def send(
        self,
        parts: Sequence[Buffer] | Buffer,
        *,
        limit: int = ...,
        wait: bool = True,
        loop: AbstractEventLoop | None = None,
    ) -> None:
        """Send a request that has no response.  Raises the errors of `Connection.call`.

        If `wait` is False and the socket is full, raise EAGAIN instead of blocking.
        loop: the running event loop, which then wakes the daemon once for all requests of this turn.  The
        request is in the ring at once, so it keeps its order.  Other requests and `close` announce it too.
        """

    def try_send(self, parts: tuple[Buffer, ...], limit: int, serial: int = 0, announce: bool = True) -> bool:
        """Like `send`, but never wait.  Return False if nothing was written; `send` then finds the reason.

        After True, the request must not be sent again.  Check `needs_flush`, because the socket may be full.
        serial: a number for requests that must be sent in ascending order.  It raises `lowest_serial`.
        announce: False leaves it to `try_flush` or the next request to wake the daemon.
        """

    def try_flush(self) -> None:
        """Like `flush`, but never wait or fail.  Check `needs_flush` afterwards."""

    @property
    def unconfirmed(self) -> int:
        """The bytes of the requests with a `serial` that no answered call has followed."""

    @property
    def needs_flush(self) -> bool:
        """True if the ring has a request of which the daemon has not been notified."""

    def flush(self) -> None:
        """Notify the daemon of all requests, within the current `deadline`.  Raises the errors of `call`."""

    def send_some(self, messages: list[bytes]) -> int:
        """Like `send`, for as many of these requests as the ring takes.  Return their number.

        One system call announces them all, so the daemon wakes up only once.
        """

    def take_event(self) -> bytes | None:
        """Return the next event, or None.  Call `acknowledge` after a run of events.

        Raises IpcError with EBADF if closed, and with EBADMSG or EIDRM if the shared memory is corrupt.
        """

    def process_events(self, step: Callable[[bytes], _T | None]) -> _T | None:
        """Pass the pending events to a step (see `_cleanup`) until it has a result, and return that.

        An interrupted step gets the same object again.  Raises the errors of `take_event`.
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
