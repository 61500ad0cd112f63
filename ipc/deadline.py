"""Deadlines that bound every wait of the client library in one thread or task.

A deadline interrupts a call as a signal does, so the code that cleans up after KeyboardInterrupt also cleans
up after a timeout.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from types import TracebackType
from typing import Any, Final

from aisexec_ipc._cleanup import LockGuard, Override, contextmanager, on_failure
from aisexec_ipc._collector import assign, is_in_finalizer
from aisexec_ipc._forks import after_fork, notice_fork
from aisexec_ipc.addresses import socket_directory
from aisexec_ipc.waiting import Waiter

CHECK_INTERVAL: Final = 0.1
"""The seconds between two checks of a deadline, which another thread may cancel."""

CLEAN_UP_TIME: Final = 1.0
"""The seconds for which an interrupted call may still wait, to withdraw its request."""


class Expired(BaseException):
    """Interrupts a call.  Only the owner of `deadline` catches it, and raises an ordinary error instead."""

    is_read = False
    """The interrupted call sets this if it changes nothing."""

    def __init__(self, deadline: Deadline) -> None:
        super().__init__("the call has timed out")
        self.deadline = deadline
        self.directory = socket_directory()
        """Selects the daemon that the call was waiting for."""

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.deadline,), vars(self)


class Deadline:
    """A context in which waits raise `Expired` after `seconds` (None: only after `cancel`).

    extension: called when the time is up.  It returns further seconds to wait, or 0 to expire.
    Deadlines can be nested, and the earliest one applies.
    """

    __slots__ = ("_at", "_extension", "_has_ended", "_has_expired", "_outer")

    def __init__(self, seconds: float | None, extension: Callable[[], float] | None = None) -> None:
        self._at = math.inf if seconds is None else time.monotonic() + seconds
        self._extension = extension
        self._has_expired = False
        self._has_ended = False
        self._outer: Deadline | None = None

    def _end(self) -> None:
        self._at = math.inf  # a task that was created in the context may outlive it
        self._has_ended = True
        if current.get() is self and not is_in_finalizer():
            assign(current, self._outer)

    @on_failure(_end)
    def __enter__(self) -> Deadline:
        notice_fork()  # its hook would otherwise remove this deadline later
        self._has_ended = False
        self._outer = current.get()
        inner = self
        while (outer := inner._outer) is not None:
            if outer._has_ended:  # abandoned generators leave theirs behind, and the chain must not grow
                inner._outer = outer._outer
            else:
                inner = outer
        assign(current, self)
        return self

    @on_failure(_end)
    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._end()

    def __reduce__(self) -> tuple[Any, ...]:
        """Copy this as a deadline that has passed, because its `with` block cannot be copied."""
        return Deadline, (0.0,)

    def cancel(self) -> None:
        """Make the deadline expire at its next check.  Any thread may call this."""
        if not self._has_expired:
            self._at = -math.inf

    def check(self) -> float:
        """Raise `Expired` if the time is up.  Otherwise return the seconds until the next check."""
        pause = CHECK_INTERVAL if self._outer is None else self._outer.check()
        left = self._at - time.monotonic()
        if left <= 0 and self._extension is not None and not self._has_expired:
            left = self._extension()
            self._at = time.monotonic() + left
        if left > 0:
            return min(pause, left)
        if not self._has_expired:
            self._has_expired = True
            self._at = time.monotonic() + CLEAN_UP_TIME
        raise Expired(self)


current: Final[ContextVar[Deadline | None]] = ContextVar("deadline", default=None)
"""The innermost deadline of this thread or task."""

# The worker of a process pool never leaves the block in which it was forked, so all its calls would expire.
after_fork(lambda: assign(current, None))


def check() -> None:
    """Raise `Expired` if a deadline has passed."""
    if (deadline := current.get()) is not None:
        deadline.check()


def seconds_left() -> float:
    """Return the time until the earliest deadline, for a wait that no thread cancels.  Raises `Expired`."""
    check()
    end, deadline = math.inf, current.get()
    while deadline is not None:
        end, deadline = min(end, deadline._at), deadline._outer
    return max(0.0, end - time.monotonic())


def suspended() -> Override:
    """Return a context in which the caller's deadlines do not apply."""
    return Override(current, None)


@contextmanager
def holding(lock: Any) -> Iterator[None]:
    """Hold a lock of a `Waiter` in a `with` block.  Raises `Expired` while it waits for the lock."""
    deadline = current.get()
    with LockGuard(lock) as guard:
        while not (guard.acquire() if deadline is None else guard.acquire(True, deadline.check())):
            pass
        yield


def poll(waiter: Waiter, fd: int, events: int, timeout: float | None) -> int:
    """Wait as `Waiter.poll` does.  Raises `Expired`."""
    if (deadline := current.get()) is None or timeout == 0:
        return waiter.poll(fd, events, timeout)
    end = math.inf if timeout is None else time.monotonic() + timeout
    while True:
        flags = waiter.poll(fd, events, max(0.0, min(deadline.check(), end - time.monotonic())))
        if flags or time.monotonic() >= end:
            return flags
