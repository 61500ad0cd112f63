"""Lets many threads or greenlets share one query to the daemon."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Any, Final, Generic, TypeVar

from aisexec_ipc._cleanup import Finally, LockGuard
from aisexec_ipc.waiting import Waiter

T = TypeVar("T")

_RUNNING: Final = "running"


class SharedQuery(Generic[T]):
    """A query that one caller makes while the others wait for its answer.

    All callers must use the same kind of waiter.
    max_age: the seconds for which later callers get the same answer.
    unknown: the result for a caller that has waited in vain.
    """

    def __init__(self, max_age: float, unknown: T) -> None:
        self._max_age = max_age
        self._unknown = unknown
        self._newest: tuple[float, T] = -math.inf, unknown
        """The monotonic time of the newest answer, and that answer."""
        self._locks: dict[str, Any] = {}
        """Has the lock that the asking caller holds.  `setdefault` elects that caller atomically."""

    def get(self, ask: Callable[[], T], waiter: Waiter, timeout: float) -> T:
        """Return a recent answer, wait up to `timeout` for the running query, or else call `ask`."""
        oldest = time.monotonic() - self._max_age
        while self._newest[0] < oldest:  # the asking caller may be interrupted
            if not self._ask_or_wait(ask, waiter.lock(), timeout):
                return self._unknown
        return self._newest[1]

    def _ask_or_wait(self, ask: Callable[[], T], own_lock: Any, timeout: float) -> bool:
        """Return False if another caller's query has not ended in time."""
        with LockGuard(own_lock) as guard, Finally(self._end_query, own_lock):
            guard.acquire()
            running = self._locks.setdefault(_RUNNING, own_lock)
            if running is own_lock:
                answer = ask()
                self._newest = time.monotonic(), answer
                return True
        with LockGuard(running) as guard:
            return guard.acquire(True, timeout)

    def _end_query(self, own_lock: Any) -> None:
        if self._locks.get(_RUNNING) is own_lock:
            del self._locks[_RUNNING]
