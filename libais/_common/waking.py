"""Waiting for a condition in a thread, or in a task without a thread.

asyncio is imported late, because it slows down short commands.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally
from aisexec_ipc._collector import refuse_if_interrupting
from libais._common.gate import Gate

if TYPE_CHECKING:
    import asyncio


class Signal:
    """Lets threads and tasks wait for a condition.  They also check it regularly, so it may involve time."""

    def __init__(self) -> None:
        self._wakers: set[Callable[[], object]] = set()

    @property
    def has_waiters(self) -> bool:
        """True while a thread or task waits."""
        return bool(self._wakers)

    def notify(self) -> None:
        """Make all waiters check their condition."""
        for wake in list(self._wakers):
            with contextlib.suppress(RuntimeError):  # the task's loop is closed
                wake()

    def _pauses(self, wake: Callable[[], object], is_met: Callable[[], bool], end: float) -> Iterator[float]:
        self._wakers.add(wake)
        while not is_met() and (left := end - time.monotonic()) > 0:
            deadline.check()
            yield min(left, deadline.CHECK_INTERVAL)

    def wait(self, is_met: Callable[[], bool], end: float) -> bool:
        """Wait until `is_met` or the monotonic time `end`, and return whether the condition holds."""
        refuse_if_interrupting()
        gate = Gate(threading.Lock())
        with Finally(self._wakers.discard, gate.wake):
            for pause in self._pauses(gate.wake, is_met, end):
                gate.wait(pause)
        return is_met()

    async def await_(self, is_met: Callable[[], bool], end: float) -> bool:
        """Wait as `wait` does, from asyncio."""
        import asyncio

        loop, woken = asyncio.get_running_loop(), asyncio.Event()

        def wake() -> None:
            loop.call_soon_threadsafe(woken.set)

        try:
            for pause in self._pauses(wake, is_met, end):
                timer = loop.call_later(pause, woken.set)
                try:
                    await woken.wait()
                finally:
                    timer.cancel()
                woken.clear()
        finally:
            self._wakers.discard(wake)
        return is_met()


async def until_ready(ready: asyncio.Future[None], timeout: float | None) -> bool:
    """Wait for a future that has no other waiter.  Return False after the timeout.  Raises `Expired`."""
    bound = deadline.current.get()
    end = math.inf if timeout is None else time.monotonic() + timeout
    timer: asyncio.TimerHandle | None = None
    has_timed_out = False

    def check_time() -> None:
        nonlocal timer, has_timed_out
        if ready.done():
            return
        left = end - time.monotonic()
        try:
            pause = left if bound is None else min(left, bound.check())
        except deadline.Expired as expired:
            ready.set_exception(expired)
            return
        if left <= 0:
            has_timed_out = True
            ready.set_result(None)
        elif pause < math.inf:
            timer = ready.get_loop().call_later(pause, check_time)

    try:
        check_time()
        await ready
    finally:
        if timer is not None:
            timer.cancel()
    return not has_timed_out
