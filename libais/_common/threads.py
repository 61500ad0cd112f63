"""Runs a call that may wait for a long time in a thread of its own, so that an asyncio task can cancel it.

asyncio is imported late, because it slows down short commands.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
from collections.abc import Callable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, TypeVar

from aisexec_ipc.deadline import Deadline
from libais._common.background import start_thread
from libais.errors import CsException

if TYPE_CHECKING:
    import asyncio
    from concurrent.futures import Future


class Closable(Protocol):
    """An object that has been opened."""

    def close(self) -> None: ...


C = TypeVar("C", bound=Closable)
P = ParamSpec("P")
T = TypeVar("T")


def in_thread(call: Callable[[], T]) -> Future[T]:
    """Run `call` in a new thread, so that it can block no other call."""
    from concurrent.futures import Future

    future: Future[T] = Future()

    def run() -> None:
        try:
            result = call()
        except BaseException as error:
            future.set_exception(error)
        else:
            future.set_result(result)

    future.set_running_or_notify_cancel()
    start_thread("libais", run)
    return future


async def finished(call: Future[T]) -> T:
    """Wait for a call and return its result.  Cancelling the waiting task does not cancel the call."""
    await wake_when_done(call)
    return call.result()


def wake_when_done(call: Future[T]) -> asyncio.Future[None]:
    """Return a future of the running loop that is done when `call` is.  It has no effect on `call`."""
    import asyncio

    loop = asyncio.get_running_loop()
    over: asyncio.Future[None] = loop.create_future()

    def set_done() -> None:
        if not over.done():
            over.set_result(None)

    def wake(_: Future[T]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(set_done)

    call.add_done_callback(wake)
    return over


async def cancellable(call: Callable[[], T], undo: Callable[[T], object] | None = None) -> T:
    """Run `call` in a new thread.  Cancelling the task interrupts the call, and waits until it has stopped.

    undo: receives the result of a call that has succeeded although its task was cancelled.
    """
    import asyncio

    deadline = Deadline(None)

    def run() -> T:
        with deadline:
            return call()

    def clean_up() -> None:
        if future.exception() is None and undo is not None:
            with contextlib.suppress(CsException):
                undo(future.result())

    future = in_thread(functools.partial(contextvars.copy_context().run, run))
    try:
        await wake_when_done(future)
    except asyncio.CancelledError:
        deadline.cancel()
        # The task's next call must not overtake this one, which may yet take a message or a lock.
        await wake_when_done(in_thread(clean_up))
        raise
    return future.result()


async def to_completion(call: Callable[[], T]) -> T:
    """Run `call` in a new thread, where it continues if the task is cancelled.  This suits a release."""
    return await finished(in_thread(functools.partial(contextvars.copy_context().run, call)))


def threaded(method: Callable[P, T]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Return the asyncio form of a blocking method.  See `cancellable`."""

    @functools.wraps(method)
    async def run(*args: P.args, **kwargs: P.kwargs) -> T:
        return await cancellable(functools.partial(method, *args, **kwargs))

    return run


def threaded_list(method: Callable[P, Iterable[T]]) -> Callable[P, Coroutine[Any, Any, list[T]]]:
    """Return the asyncio form of a method that returns an iterator.  It returns a list."""

    @functools.wraps(method)
    async def run(*args: P.args, **kwargs: P.kwargs) -> list[T]:
        return await cancellable(lambda: list(method(*args, **kwargs)))

    return run


def threaded_open(method: Callable[P, C]) -> Callable[P, Coroutine[Any, Any, C]]:
    """Return the asyncio form of a method that opens an object.  A cancelled task leaves nothing open."""

    @functools.wraps(method)
    async def run(*args: P.args, **kwargs: P.kwargs) -> C:
        return await cancellable(functools.partial(method, *args, **kwargs), lambda opened: opened.close())

    return run
