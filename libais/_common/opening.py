"""The base class of handles that open objects by name: checkpoints and event channels."""

from __future__ import annotations

import contextlib
import itertools
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Generic, TypeVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.waiting import Waiter
from libais._common.call_thread import CallThread
from libais._common.finalizers import postponable_ending
from libais._common.finalizing import finalizing
from libais._common.handle import ServiceHandle
from libais._common.lazy_asyncio import asyncio
from libais._common.sa_types import Name, encode
from libais._common.threads import Closable
from libais.errors import CsException, from_code

E = TypeVar("E")
T = TypeVar("T", bound=Closable)


class OpeningHandle(ServiceHandle[E], Generic[E, T]):
    """A handle that opens named objects.

    The client chooses each object's number, so that it can close the object even if it missed the response.
    """

    def __init__(
        self, service: str, *, retry_for: float, connect_timeout: float | None, waiter: Waiter | None
    ) -> None:
        self.call_thread = CallThread()
        self._numbers = itertools.count(1)
        self._opening: dict[int, bytes] = {}
        self._abandoned: deque[int] = deque()
        super().__init__(service, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    @postponable_ending
    @finalizing
    def close(self) -> None:
        """Disconnect and close all open objects.  This never fails, and a second call has no effect."""
        super().close()
        self.call_thread.close()

    # --- for the services ----------------------------------------------------------------------

    def _wrap(self, number: int, name: bytes) -> T:
        """Create the Python object for an opened checkpoint or channel."""
        raise NotImplementedError

    def _cancel(self, number: int) -> None:
        """Ask the daemon to close the object `number`, if it is open."""
        raise NotImplementedError

    def _open(self, what: str, name: Name, request: Callable[[int], bytes]) -> T:
        """Open an object.  `request` builds the request from the number chosen for the object."""
        while self._abandoned:
            with contextlib.suppress(IndexError, CsException, OSError):
                self._cancel(self._abandoned.popleft())
        number = self._number()
        message = request(number)
        try:
            self._request(what, message)
        except CsException:
            raise
        except BaseException:
            # A signal or greenlet kill interrupted the call, but the daemon may still open the object.
            self._abandoned.append(number)
            raise
        return self._wrap(number, encode(name))

    def _open_async(self, what: str, name: Name, request: Callable[[int], bytes]) -> None:
        """Start opening an object.  The result arrives as an event, which `_outcome` decodes."""
        number = self._number()
        message = request(number)
        self._opening[number] = encode(name)
        try:
            self._request(what, message)
        except BaseException:
            self._opening.pop(number, None)
            raise

    def _outcome(self, what: str, number: int, error: int) -> tuple[T | None, CsException | None]:
        name = self._opening.pop(number, b"")
        if error != CsError.OK:
            return None, from_code(error, f"{what} of {name!r}")
        return self._wrap(number, name), None

    async def _aopen(self, call: Callable[[], T]) -> T:
        """Run the open `call` in the worker thread.  If the task is cancelled, close the opened object."""
        future = self.call_thread.submit(call)
        try:
            return await asyncio.wrap_future(future)
        except asyncio.CancelledError:
            future.add_done_callback(_close_result)
            raise

    def _number(self) -> int:
        return next(self._numbers) & 0xFFFFFFFF


def _close_result(future: Future[T]) -> None:
    if not future.cancelled() and future.exception() is None:
        with contextlib.suppress(CsException):
            future.result().close()
