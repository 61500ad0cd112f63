"""Lock acquisition for asyncio: `async with locks.aexclusive("name") as lock`."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
from collections.abc import Awaitable, Callable, Generator
from concurrent.futures import Future
from types import TracebackType
from typing import Any, Generic, Protocol, TypeVar

from libais._common.threads import in_thread
from libais.errors import CsException


class Releasable(Protocol):
    """A lock that can be released."""

    def release(self) -> None: ...


L = TypeVar("L", bound=Releasable)


class PendingLock(Awaitable[L], Generic[L]):
    """A pending lock acquisition.  Use `await`, or `async with`, which also releases the lock."""

    def __init__(self, get: Callable[[], L], cancel: Callable[[], object]) -> None:
        self._get = get
        self._cancel = cancel
        self._lock: L | None = None

    def __await__(self) -> Generator[Any, Any, L]:
        return self._wait().__await__()

    async def _wait(self) -> L:
        future = in_thread(functools.partial(contextvars.copy_context().run, self._get))
        there = asyncio.wrap_future(future)
        try:
            return await asyncio.shield(there)
        except asyncio.CancelledError:
            there.add_done_callback(asyncio.Future.exception)  # avoids "exception was never retrieved"
            future.add_done_callback(_release)
            in_thread(self._cancel)
            raise

    async def __aenter__(self) -> L:
        self._lock = await self._wait()
        return self._lock

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._lock is not None:
            await asyncio.shield(asyncio.wrap_future(in_thread(self._lock.release)))


def _release(future: Future[L]) -> None:
    """Release a lock that was granted after its task had been cancelled."""
    if future.exception() is None:
        with contextlib.suppress(CsException):
            future.result().release()
