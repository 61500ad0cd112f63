"""Returns the jobs that nothing in the program will settle, even while the program makes no call."""

from __future__ import annotations

import _thread
import atexit
import contextlib
import time
import weakref
from typing import TYPE_CHECKING, Final

from aisexec_ipc._cleanup import Finally
from aisexec_ipc._forks import after_fork, notice_fork
from aisexec_ipc.waiting import default_waiter, original
from libais._common.background import start_without_waiting
from libais.errors import CsException
from libais.limits import ANSWER_MARGIN, RETRY_PAUSE_MIN

if TYPE_CHECKING:
    from libais.msg._work import WorkQueue

CHECK_INTERVAL: Final = 5.0
"""Seconds between two checks of a worker's queue."""

UNCLAIMED_TIME: Final = 15.0
"""Seconds for which fetched jobs wait for a `get`.  With a check before and one after, they wait under 30."""


class Reclaimer:
    """Checks the open queues from which this process has asked for jobs.  All of them share one thread."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Begin without queues and threads, as a forked child does."""
        self._queues: set[weakref.ref[WorkQueue]] = set()
        """Unlike a WeakSet, this can be copied while other threads add to it."""
        self._watching = original(_thread, "allocate_lock")()
        """Held by the thread that makes the regular checks.  Nobody waits for it."""
        self._is_check_due = False
        """True while a thread that `check_soon` has started has not begun."""
        self._checks: set[object] = set()
        """One token for each check that is running."""
        self._is_stopped = False

    def watch(self, queue: WorkQueue) -> None:
        """Check a queue regularly until it is closed."""
        notice_fork()
        self._queues.add(weakref.ref(queue))
        if not self._watching.locked():
            start_without_waiting(self._watch)

    def check_soon(self, _: object) -> None:
        """Check all queues in another thread.  This is a weak reference's callback, so it takes no lock."""
        notice_fork()
        if self._queues and not self._is_check_due:
            self._is_check_due = True
            if not start_without_waiting(self._check):
                self._is_check_due = False

    def stop(self) -> None:
        """End the checks before Python exits, which would stop a thread while it holds a queue or stderr."""
        notice_fork()
        self._is_stopped = True
        end = time.monotonic() + ANSWER_MARGIN
        while self._checks and time.monotonic() < end:
            default_waiter().sleep(RETRY_PAUSE_MIN)

    def _watch(self) -> None:
        generation, watching = notice_fork(), self._watching
        # A queue that arrives just before the release starts no thread, so the outer loop looks again.
        while self._queues and notice_fork() == generation and watching.acquire(False):
            try:
                while self._queues and notice_fork() == generation:  # a fork copies greenlets
                    default_waiter().sleep(CHECK_INTERVAL)
                    self._check()
            finally:
                watching.release()

    def _check(self) -> None:
        self._is_check_due = False
        check = object()
        with Finally(self._checks.discard, check):
            self._checks.add(check)
            if not self._is_stopped:
                self._check_queues()

    def _check_queues(self) -> None:
        for reference in self._queues.copy():
            queue = reference()
            if queue is None or queue._connection.is_broken:
                self._queues.discard(reference)
                continue
            with contextlib.suppress(CsException):  # the program's next call reports it
                queue._run(queue._reclaim(UNCLAIMED_TIME))


reclaimer: Final = Reclaimer()
after_fork(reclaimer.reset)
atexit.register(reclaimer.stop)
