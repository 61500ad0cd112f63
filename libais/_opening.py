"""What handles have in common with which something is opened by its name: checkpoints, channels."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Generic, Protocol, TypeVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.waiting import Waiter
from libais._call_thread import CallThread
from libais._handle import ServiceHandle
from libais._sa_types import Name, encode
from libais.errors import CsException, from_code


class Closable(Protocol):
    """What was opened."""

    def close(self) -> None: ...


E = TypeVar("E")
T = TypeVar("T", bound=Closable)


class OpeningHandle(ServiceHandle[E], Generic[E, T]):
    """Programs choose the numbers of what they open: so it can be closed even if no answer was seen."""

    def __init__(
        self, service: str, *, retry_for: float, connect_timeout: float | None, waiter: Waiter | None
    ) -> None:
        self.call_thread = CallThread()
        self._numbers = itertools.count(1)
        self._opening: dict[int, bytes] = {}
        self._abandoned: deque[int] = deque()
        super().__init__(service, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    def close(self) -> None:
        """Disconnect and close all that is open; never fails, twice is harmless."""
        super().close()
        self.call_thread.close()

    # --- for the services ----------------------------------------------------------------------

    def _made(self, number: int, name: bytes) -> T:
        """What the program gets when it is open."""
        raise NotImplementedError

    def _give_up(self, number: int) -> None:
        """Have the executive close it, if it is open at all."""
        raise NotImplementedError

    def _open(self, what: str, name: Name, request: Callable[[int], bytes]) -> T:
        """request: for a number."""
        while self._abandoned:
            with contextlib.suppress(IndexError, CsException, OSError):
                self._give_up(self._abandoned.popleft())
        number = self._number()
        message = request(number)
        try:
            self._request(what, message)
        except CsException:
            raise
        except BaseException:
            # Interrupted, by a signal or as a greenlet: the executive may open it all the same.
            self._abandoned.append(number)
            raise
        return self._made(number, encode(name))

    def _open_async(self, what: str, name: Name, request: Callable[[int], bytes]) -> None:
        """An event tells what came of it, see `_outcome`."""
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
        return self._made(number, name), None

    async def _aopen(self, call: Callable[[], T]) -> T:
        """`call` in the thread; when this is cancelled nothing stays open."""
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
