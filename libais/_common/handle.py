"""The base classes of all service handles: requests, conversion of errors to exceptions, and events.

A second exception can cut the clean-up of an interrupted call short. Closing the connection or exiting still
frees everything.
"""

from __future__ import annotations

import contextlib
import errno
import sys
import time
import warnings
from collections import deque
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Sequence
from types import GenericAlias, TracebackType
from typing import TYPE_CHECKING, ClassVar, Self, TypeVar

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import on_failure
from aisexec_ipc._collector import is_interrupting
from aisexec_ipc.addresses import socket_directory, using_directory
from aisexec_ipc.client import LIMIT_NORMAL, Connection, connect
from aisexec_ipc.connection import IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer, Layout, ShortBufferError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.ring_sizes import RingSizes
from aisexec_ipc.waiting import Waiter, default_waiter
from libais._common import send_check
from libais._common.finalizers import Call, afinish_writes, cannot_await, postponable_ending, postponed
from libais._common.finalizing import afinalize, disconnect, finalizing
from libais._common.process_bound import ProcessBound
from libais._common.types import Dispatch
from libais.errors import (
    BadHandleError,
    CsException,
    LibraryError,
    MessageError,
    NoQuorumError,
    TryAgainError,
    from_code,
    from_os_error,
)
from libais.limits import EVENTS_PER_TURN, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN

if TYPE_CHECKING:
    import asyncio  # imported late at run time, because it slows down short commands
    from typing import Generic
else:

    class Generic:
        """Makes handles subscriptable.  It is one of the released base classes of every handle."""

        __class_getitem__ = classmethod(GenericAlias)


NOT_RUNNING = frozenset({errno.ECONNREFUSED, errno.ENOTCONN, errno.ECONNRESET, errno.EPIPE})
"""The errors that connecting gives while the daemon is starting or stopping."""

_ERROR = slice(RESPONSE_HEADER.offset_of("error"), RESPONSE_HEADER.size)
_OK = RESPONSE_HEADER.pack(ResponseHeader(0, 0, CsError.OK))[_ERROR]
"""The error field of a successful response.  Comparing it avoids unpacking most responses."""

E = TypeVar("E")
T = TypeVar("T")


class Retry:
    """Exponential back-off that expires after `seconds`."""

    def __init__(self, seconds: float) -> None:
        self._deadline = time.monotonic() + seconds
        self._pause = RETRY_PAUSE_MIN

    def next_pause(self) -> float | None:
        """Return the seconds to sleep before the next attempt, or None if the deadline has passed."""
        deadline.check()
        left = self._deadline - time.monotonic()
        if left <= 0:
            return None
        pause = min(self._pause, left)
        self._pause = min(self._pause * 2, RETRY_PAUSE_MAX)
        return pause


class ServiceHandle(ProcessBound, Generic[E]):
    """A connection to one service, whose events have the type E.

    retry_for: seconds for which a call is retried after TRY_AGAIN before it raises TryAgainError, and for
    which connecting waits for the daemon to start.  With 0, errors are raised at once, as in the C library.
    """

    _prefix: str
    """The common prefix of this service's C function names, used in error messages."""

    _needs_quorum = False
    """True if the service answers TRY_AGAIN while the node has no quorum."""

    _message_size = MESSAGE_SIZE
    _ring_sizes: RingSizes | None = None
    """These two determine the connection's shared memory.  See `aisexec_ipc.client.connect`."""

    _split_responses: ClassVar[dict[int, int]] = {}
    _split_events: ClassVar[dict[int, int]] = {}
    """The messages whose long payloads are read without a slice.  See `Connection.split_payloads`."""

    def __init__(
        self, service: str, *, retry_for: float, connect_timeout: float | None, waiter: Waiter | None
    ) -> None:
        self.retry_for = retry_for
        self._waiting_tasks: dict[asyncio.AbstractEventLoop, dict[asyncio.Future[None], None]] = {}
        """The tasks that wait for an event, in the order of their arrival."""
        self._abandoned_iterations: deque[Callable[[], None]] = deque()
        self._directory = socket_directory()
        """Further connections of this handle must reach the same daemon."""
        self._connection = self._connect(
            service, connect_timeout, waiter, self._message_size, self._ring_sizes
        )
        self._waiter = self._connection.waiter
        # Held during callbacks, so that threads see events in order.  It is recursive, so that a callback may
        # call dispatch.
        self._dispatch_lock = self._waiter.recursive_lock()

    def _connect(
        self, service: str, timeout: float | None, waiter: Waiter | None, size: int, sizes: RingSizes | None
    ) -> Connection:
        retry = Retry(self.retry_for)
        while True:
            try:
                with using_directory(self._directory):
                    connection = connect(
                        service, max_msg_size=size, ring_sizes=sizes, timeout=timeout, waiter=waiter
                    )
                return self._with_split_payloads(connection)
            except IpcError as error:
                failure = from_os_error(error, f"{service}_initialize")
                may_pass = error.errno in NOT_RUNNING or isinstance(failure, TryAgainError)
            pause = retry.next_pause() if may_pass else None
            if pause is None:
                raise failure
            (waiter or default_waiter()).sleep(pause)

    def _with_split_payloads(self, connection: Connection) -> Connection:
        if self._split_responses or self._split_events:
            connection.split_payloads(self._split_responses, self._split_events)
        return connection

    # --- for the services ----------------------------------------------------------------------

    def _decode(self, message: bytes) -> E | None:
        """Decode an event message.  Return None if it yields no event, as a fragment does.

        If this raises an exception, which may be an interruption, it is called again with the same object.
        """
        raise NotImplementedError

    def _call_back(self, event: E) -> None:
        """Pass an event to the program's callback."""
        raise NotImplementedError

    def _request(
        self,
        what: str,
        parts: Sequence[Buffer] | Buffer,
        *,
        limit: int = LIMIT_NORMAL,
        retry_for: float | None = None,
        lenient: bool = False,
        late: Callable[[bytes], object] | None = None,
        on_response: Callable[[bytes], object] | None = None,
    ) -> bytes:
        """Send a request and return its response, or raise the exception for the response's error code.

        lenient: ignore every error code except TRY_AGAIN.  corosync leaves the code uninitialised in some
        responses.
        late, on_response: see `Connection.call`.
        """
        send_check.before_send()
        retry = None
        while True:
            try:
                return self._request_once(what, parts, limit, lenient, late, on_response)
            except TryAgainError:
                retry = retry or Retry(self.retry_for if retry_for is None else retry_for)
                pause = retry.next_pause()
                if pause is None:
                    if self._needs_quorum and self.retry_for and self._lacks_quorum():
                        raise NoQuorumError(what) from None
                    raise
                self._waiter.sleep(pause)
                send_check.before_retry()

    def _lacks_quorum(self) -> bool:
        """Return True if the daemon reports that it has no quorum."""
        from libais._common.node_probe import NodeState, node_probe  # imported late: few programs get here

        with using_directory(self._directory):
            return node_probe(self._waiter).state() is NodeState.NO_QUORUM

    def _request_once(
        self,
        what: str,
        parts: Sequence[Buffer] | Buffer,
        limit: int,
        lenient: bool,
        late: Callable[[bytes], object] | None,
        on_response: Callable[[bytes], object] | None,
    ) -> bytes:
        try:
            response = self._connection.call(parts, limit=limit, late=late, on_response=on_response)
        except IpcError as error:
            raise from_os_error(error, what) from None
        if response[_ERROR] == _OK:
            return response
        code = self._unpack(what, RESPONSE_HEADER, response).error
        if code == CsError.TRY_AGAIN or (code != CsError.OK and not lenient):
            raise self._error_for(code, what)
        return response

    def _error_for(self, code: int, what: str) -> CsException:
        """Return the exception for the error code of a response."""
        return from_code(code, what)

    def _unpack(self, what: str, layout: Layout[T], response: bytes) -> T:
        try:
            return layout.unpack(response)
        except ShortBufferError as error:
            raise LibraryError(f"{what}: the daemon's response is too short: {error}") from None

    # --- events --------------------------------------------------------------------------------

    def fileno(self) -> int:
        """Return a descriptor for select or poll that is readable while events are pending.  Do not read it.

        Raises BadHandleError if the handle is closed.
        """
        try:
            return self._connection.fileno()
        except IpcError as error:
            raise from_os_error(error, "fd_get") from None

    def fd_get(self) -> int:
        """Return `fileno()`.  This is the name of the C function."""
        return self.fileno()

    def dispatch(self, kind: Dispatch = Dispatch.ALL) -> int:
        """Call the callbacks for pending events, and return the number of events handled.

        kind: ALL handles the pending events and returns.  ONE waits for one event.  BLOCKING runs until the
        handle is closed.  ONE_NONBLOCKING handles one event, or raises TryAgainError if none is pending.  A
        fragmented message counts once, when it is complete.
        Raises LibraryError if the daemon has exited, BadHandleError, MessageError, and any exception from a
        callback (whose event counts as handled).
        """
        self._check_open("dispatch")
        blocking = kind in (Dispatch.ONE, Dispatch.BLOCKING)
        single = kind in (Dispatch.ONE, Dispatch.ONE_NONBLOCKING)
        handled = 0
        try:
            while not self._connection.closed:
                with self._dispatch_lock:
                    event = self._take()
                    if event is not None:
                        self._call_back(event)
                if event is None:
                    if self._wait(None if blocking else 0.0):
                        continue
                    if kind == Dispatch.ONE_NONBLOCKING:
                        raise TryAgainError("dispatch: no event is waiting")
                    return handled
                handled += 1
                if single:
                    return handled
                if handled % EVENTS_PER_TURN == 0:
                    self._pause()
        except BadHandleError:
            if not self._connection.closed_here:
                raise
        finally:
            self._acknowledge()
        return handled

    def events(self, timeout: float | None = None) -> Iterator[E]:
        """Iterate over events as they arrive.  This is an alternative to callbacks.

        The iteration stops when the handle is closed, or after `timeout` seconds without an event (None: no
        timeout; 0: only the pending events).  Raises LibraryError if the daemon has exited.
        """
        self._check_open("events")
        return self._events(timeout)

    def _events(self, timeout: float | None) -> Generator[E, None, None]:
        handled = 0
        try:
            while not self._connection.closed:
                with self._dispatch_lock:
                    event = self._take()
                if event is not None:
                    yield event
                    handled += 1
                    if handled % EVENTS_PER_TURN == 0:
                        self._pause()
                elif not self._wait(timeout):
                    return
        except BadHandleError:
            if not self._connection.closed_here:
                raise
        finally:
            self._acknowledge()

    async def aevents(self, timeout: float | None = None) -> AsyncIterator[E]:
        """Iterate over events without blocking the asyncio loop: `async for event in handle.aevents()`.

        This is the asyncio variant of `events`.  Only one task may iterate at a time.
        """
        import asyncio

        self._check_open("aevents")
        handled = 0
        try:
            while not self._connection.closed:
                event = await self._atake()
                if event is not None:
                    yield event
                    handled += 1
                    if handled % EVENTS_PER_TURN == 0:
                        self._acknowledge()
                        await asyncio.sleep(0)
                elif not self._wait(0.0):
                    if self._waiting_tasks:
                        raise RuntimeError("another task is already waiting for this handle's events")
                    if not await self._readable(timeout):
                        return
        except BadHandleError:
            if not self._connection.closed_here:
                raise
        finally:
            self._acknowledge()

    async def _readable(self, timeout: float | None) -> bool:
        """Wait in the event loop until there may be an event.  Return False after the timeout."""
        import asyncio

        from libais._common.waking import until_ready  # imported late: it slows down short commands

        loop = asyncio.get_running_loop()
        ready: asyncio.Future[None] = loop.create_future()
        try:
            # Pin the descriptor: after a close, its number could be reused while the loop still watches it.
            with self._watch_events() as descriptor:
                waiting = self._waiting_tasks.setdefault(loop, {})
                try:
                    if not waiting:  # a loop allows only one callback for a descriptor
                        loop.add_reader(descriptor, _wake_first, waiting)
                    waiting[ready] = None
                    return await until_ready(ready, timeout)
                finally:
                    waiting.pop(ready, None)
                    if not waiting:
                        del self._waiting_tasks[loop]
                        loop.remove_reader(descriptor)
        except IpcError as error:
            raise from_os_error(error, "aevents") from None

    def _watch_events(self) -> contextlib.AbstractContextManager[int]:
        """Return a context with a descriptor that becomes readable when there is an event to take."""
        return self._connection.pinned()

    def _take(self) -> E | None:
        return self._process_events(self._decode)

    def _process_events(self, step: Callable[[bytes], T | None]) -> T | None:
        try:
            return self._connection.process_events(step)
        except IpcError as error:
            raise from_os_error(error, "dispatch") from None
        except ValueError as error:
            raise MessageError(f"dispatch: {error}") from None

    async def _atake(self) -> E | None:
        """Take the next event without blocking the asyncio loop."""
        with self._dispatch_lock:
            return self._take()

    def _wait(self, timeout: float | None) -> bool:
        try:
            return self._connection.wait_event(timeout)
        except IpcError as error:
            raise from_os_error(error, "dispatch") from None

    def _pause(self) -> None:
        self._acknowledge()
        self._waiter.give_way()

    def _acknowledge(self) -> None:
        with contextlib.suppress(IpcError):
            self._connection.acknowledge()

    # --- life cycle ----------------------------------------------------------------------------

    @property
    def closed(self) -> bool:
        """True after close() or finalize()."""
        return self._connection.closed

    @property
    def executive_pid(self) -> int:
        """The process id of the daemon that this handle is or was connected to."""
        return self._connection.server_pid

    def _check_open(self, what: str) -> None:
        try:
            self._connection.check_usable()
        except IpcError as error:
            raise from_os_error(error, what) from None

    def _check_owner(self, what: str) -> None:
        """Raise BadHandleError in a forked child, before it waits for a thread that only the parent has."""
        if self._connection.is_inherited:
            self._check_open(what)

    @postponable_ending
    @finalizing
    def close(self) -> None:
        """Disconnect.  This never fails, and a second call has no effect.

        It waits up to a second until the daemon has queued the handle's messages and releases ahead of later
        calls.  Threads that are blocked in this handle's `dispatch` or `events` return.
        """
        disconnect(self._connection)

    @postponable_ending
    def finalize(self) -> None:
        """Close the handle, as cmap_finalize(3) does.  Raises BadHandleError if it is already closed."""
        self._check_open(f"{self._prefix}_finalize")
        self.close()

    @on_failure(lambda handle: handle.close())
    def __enter__(self) -> Self:
        return self

    @postponable_ending
    @on_failure(lambda handle: handle.close())
    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    async def aclose(self) -> None:
        """Close the handle from asyncio.  See `close`.  It is closed even if the task is cancelled."""
        try:
            await afinish_writes(self)
        finally:
            await afinalize(self.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        if cannot_await():
            self.close()
        else:
            await self.aclose()

    def __del__(self) -> None:
        connection = getattr(self, "_connection", None)
        # At interpreter shutdown, modules that close() needs may be gone, and the kernel closes the socket.
        if connection is not None and not connection.closed and not sys.is_finalizing():
            if is_interrupting():  # other finalizers may have postponed calls on this handle
                postponed.add(Call(ServiceHandle.__del__, (self,), {}))
                return
            warnings.warn(f"unclosed {self!r}", ResourceWarning, stacklevel=1, source=self)
            connection.close()

    def __repr__(self) -> str:
        connection = self._connection
        state = "closed" if connection.closed else f"daemon pid {connection.server_pid}"
        return f"<{type(self).__module__}.{type(self).__name__} {state}>"


class ContextHandle(ServiceHandle[E]):
    """A handle that stores an arbitrary object for the program in its `context` attribute."""

    context: object

    def context_get(self) -> object:
        """Return the object stored by `context_set`, as cmap_context_get(3) does."""
        self._check_open(f"{self._prefix}_context_get")
        return self.context

    def context_set(self, context: object) -> None:
        """Store `context` in the handle, as cmap_context_set(3) does."""
        self._check_open(f"{self._prefix}_context_set")
        self.context = context


def _wake_first(waiting: dict[asyncio.Future[None], None]) -> None:
    """Wake one task.  The loop calls this again for as long as the descriptor stays readable."""
    for ready in waiting:
        if not ready.done():
            ready.set_result(None)
            return
