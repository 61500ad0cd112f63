"""Runs blocking calls in a thread for asyncio, because responses have no descriptor for a loop to watch."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import os
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


class CallThread:
    """The worker thread of a handle.  One is enough, because the connection serialises calls anyway."""

    def __init__(self) -> None:
        self._executor: ThreadPoolExecutor | None = None
        self._pid = 0
        """The process that has the executor's thread.  In a forked child, the executor would run no call."""

    def submit(self, call: Callable[[], T]) -> Future[T]:
        """Queue a call, and start the thread on first use."""
        if self._executor is None or self._pid != os.getpid():
            self._executor, self._pid = ThreadPoolExecutor(1, "libais"), os.getpid()
        return self._executor.submit(contextvars.copy_context().run, call)

    def close(self) -> None:
        """Cancel the queued calls and stop the thread after the running call."""
        if self._executor is not None and self._pid == os.getpid():
            self._executor.shutdown(wait=False, cancel_futures=True)


class HasCallThread(Protocol):
    """An object whose methods can be wrapped with `awaitable`."""

    @property
    def call_thread(self) -> CallThread: ...


S = TypeVar("S", bound=HasCallThread)


def awaitable(method: Callable[Concatenate[S, P], T]) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    """Wrap a blocking method as a coroutine.  Cancelling it does not stop a call that has already started."""

    @functools.wraps(method)
    async def run(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        call = functools.partial(method, self, *args, **kwargs)
        return await asyncio.wrap_future(self.call_thread.submit(call))

    return run
