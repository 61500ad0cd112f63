"""Follows the node's lease for the locks of one handle, because a hung daemon cannot report its expiry.

The time for which a machine is suspended counts against the lease. After a pause or suspend that was longer
than the lease, the program's next check asks the daemon, and waits up to a second for the answer.
<!-- promise: lock-lost-after-pause -->
"""

from __future__ import annotations

import contextlib
import math
import signal
import threading
import weakref
from collections.abc import Callable
from typing import Final, Protocol

from aisexec_ipc import deadline
from aisexec_ipc._collector import refuse_if_interrupting
from aisexec_ipc.waiting import GeventWaiter, Waiter
from libais._common.background import is_thread_harmful, start_plain_thread
from libais.errors import CsException
from libais.lck._lease_clock import LeaseClock, now, time_suspended

POLL_INTERVAL: Final = 0.25
"""The longest interval in seconds between two queries.  It shrinks as the lease nears its end."""
POLL_INTERVAL_MIN: Final = 0.02

IDLE_POLLS: Final = 20
"""The queries without a lock after which the thread exits.  Until then, a new lock needs no query."""

QUERY_TIMEOUT: Final = 0.05
"""The seconds for which one attempt waits.  The next attempt still receives its answer."""

# The last waits are counted in attempts, so that a pause of the program does not use them up.
LAST_ATTEMPTS: Final = 4
"""The attempts after the end of the lease.  They leave the program most of TAKEOVER_DELAY to stop."""
LATE_ATTEMPTS: Final = 20
"""The attempts if the lease ended over TAKEOVER_DELAY ago, which shows only that the program did not ask."""

TAKEOVER_DELAY: Final = 1.0
"""The seconds for which other nodes wait after the end of the lease."""


def start_in_background(target: Callable[[], object], waiter: Waiter) -> None:
    """Run `target` in a greenlet, or in a thread that takes no signals.  Do nothing if threads do harm."""
    if isinstance(waiter, GeventWaiter):
        import gevent

        gevent.spawn(target)
        return
    if is_thread_harmful():
        return
    starter = threading.get_native_id()

    def run() -> None:
        # A program may block signals later, to take them with sigwait.  With gevent, this is its thread.
        if threading.get_native_id() != starter:
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        target()

    start_plain_thread("libais.lck.lease", run)


class Holder(Protocol):
    """The handle whose locks depend on the lease."""

    def _query_lease(self, on_answer: Callable[[float], object]) -> None:
        """Pass the remaining seconds to `on_answer`, during a later call if this one is interrupted."""

    def _held(self) -> list[int]:
        """Return the ids of the locks that are granted, and neither lost nor released."""

    def _expire(self, ids: list[int]) -> None:
        """Report these locks as lost."""


class LeaseWatch:
    """Queries the lease in one thread, which runs while the handle has locks and does not keep it alive.

    Invariant: a lock counts as held only while `is_in_doubt` is False.  A caller that finds it True calls
    `settle`, or waits for the thread to do so.
    """

    def __init__(self, holder: Holder, waiter: Waiter) -> None:
        self._holder = weakref.ref(holder)
        self._waiter = waiter
        self._clock = LeaseClock(time_suspended())
        self._changing = threading.RLock()
        """Protects the clock and the two fields below.  It is never held during a blocking call."""
        self._is_running = False
        self._idle_polls = 0

    @property
    def is_in_doubt(self) -> bool:
        """True if the lease has ended, unless it was renewed after the daemon's last answer."""
        return now() >= self._clock.until

    def on_granted(self) -> bool:
        """Follow the lease for a new lock.  Return True if the caller must `settle` before it is used."""
        with self._changing:
            self._idle_polls = 0
            if self._is_running:
                return now() >= self._clock.until
            self._clock = LeaseClock(time_suspended())  # the configuration may have changed meanwhile
            try:
                self._start()
                self._is_running = True  # after an interruption, a second thread is better than none
            except RuntimeError:
                if threading.main_thread().is_alive():  # an exit handler may take a lock, but gets no thread
                    raise
        return True

    def settle(self) -> None:
        """End a doubt: get a longer lease from the daemon, or report the locks as lost.  This is brief."""
        refuse_if_interrupting()
        holder = self._holder()
        if holder is None:
            return
        held = holder._held()  # a lock that is granted from now on may have a newer lease
        is_late = now() > self._clock.until + TAKEOVER_DELAY
        with contextlib.suppress(CsException):  # the connection has ended
            for _ in range(LATE_ATTEMPTS if is_late else LAST_ATTEMPTS):
                if not self.is_in_doubt or self._query(holder, QUERY_TIMEOUT) is False:
                    break
        if self.is_in_doubt:
            holder._expire(held)

    def _query(self, holder: Holder, timeout: float) -> bool | None:
        """Return whether the lease still runs, or None if the daemon has not answered in time."""
        clock, asked = self._clock, now()
        is_running: bool | None = None

        def on_answer(left: float) -> None:
            nonlocal is_running
            with self._changing:
                is_running = clock.on_answer(asked, left, now(), time_suspended())

        # The caller's timeout must not pass for a hung daemon.
        with deadline.suspended(), contextlib.suppress(deadline.Expired), deadline.Deadline(timeout):
            holder._query_lease(on_answer)
        return is_running

    def _start(self) -> None:
        start_in_background(self._run, self._waiter)  # without a thread, each check settles its own doubt

    def _run(self) -> None:
        pause: float | None = POLL_INTERVAL_MIN
        while pause is not None:
            self._waiter.sleep(pause)
            pause = self._poll()

    def _poll(self) -> float | None:
        """Query the lease.  Return the seconds until the next query, or None if the thread must exit."""
        holder = self._holder()
        if holder is None:
            return None
        with self._changing:
            has_locks = bool(holder._held())
            self._idle_polls = 0 if has_locks else self._idle_polls + 1
            if self._idle_polls > IDLE_POLLS:
                self._is_running = False
                return None
        left = self._clock.until - now() if has_locks else math.inf
        try:
            if left > 0:
                self._query(holder, min(QUERY_TIMEOUT, left))
        except CsException:
            self._is_running = False
            return None
        if has_locks and self.is_in_doubt:
            self.settle()
        left = self._clock.until - now() if has_locks else math.inf
        return min(POLL_INTERVAL, max(POLL_INTERVAL_MIN, left / 2))
