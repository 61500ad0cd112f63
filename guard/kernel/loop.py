"""The guard's event loop, with callbacks for readable descriptors and timers."""

from __future__ import annotations

import heapq
import os
import select
import signal
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf
from typing import Final

LONGEST_SLEEP: Final = 0.25
"""The longest epoll timeout in seconds. epoll's clock stops during system suspend, but timers must not."""
PAUSE_MIN: Final = 1.0
"""A gap of this many seconds between two iterations, while timers are set, counts as a pause."""
SUSPEND_MIN: Final = 0.1
"""The seconds by which CLOCK_BOOTTIME must outrun CLOCK_MONOTONIC to show a system suspend."""


def now() -> float:
    """Return the time in seconds on CLOCK_BOOTTIME."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Timer:
    __slots__ = ("callback", "when")

    def __init__(self, when: float, callback: Callable[[], object]) -> None:
        self.when = when
        self.callback: Callable[[], object] | None = callback

    def __lt__(self, other: Timer) -> bool:
        return self.when < other.when

    def cancel(self) -> None:
        self.callback = None


class Loop:
    """A single-threaded event loop. Callbacks must not block."""

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._readers: dict[int, Callable[[], object]] = {}
        self._timers: list[Timer] = []
        self._deferred: dict[Callable[[], object], None] = {}
        self._signals = -1
        self._seen = now(), time.monotonic()
        self._resumed_at = float("-inf")

    @property
    def resumed_at(self) -> float:
        """The end of the latest pause. A system suspend is none, because the executive's clock hides it."""
        self._look_for_pause()
        return self._resumed_at

    def _look_for_pause(self) -> None:
        before, self._seen = self._seen, (now(), time.monotonic())
        elapsed, awake = (new - old for new, old in zip(self._seen, before, strict=True))
        if elapsed - awake > SUSPEND_MIN:
            self._resumed_at = float("-inf")
        elif awake > PAUSE_MIN:
            self._resumed_at = self._seen[0]

    def watch(self, fd: int, callback: Callable[[], object], events: int = select.EPOLLIN) -> None:
        """Call `callback` whenever `fd` is ready. A second call for the same `fd` replaces the first."""
        (self._epoll.modify if fd in self._readers else self._epoll.register)(fd, events)
        self._readers[fd] = callback

    def forget(self, fd: int) -> None:
        """Stop watching a descriptor. This must be done before it is closed."""
        if self._readers.pop(fd, None) is not None:
            self._epoll.unregister(fd)

    def call_at(self, when: float, callback: Callable[[], object]) -> Timer:
        """Schedule a callback for the time `when` on the clock of `now()`."""
        timer = Timer(when, callback)
        heapq.heappush(self._timers, timer)
        return timer

    def call_later(self, seconds: float, callback: Callable[[], object]) -> Timer:
        return self.call_at(now() + seconds, callback)

    def defer(self, callback: Callable[[], object]) -> None:
        """Run a callback once, at the beginning of the next turn.

        The core has then checked the lease. Readers and timers run before that check, even after a pause, so
        they must not start a queued command themselves.
        """
        self._deferred[callback] = None

    def catch_signals(self, numbers: Iterable[int], on_signals: Callable[[bytes], object]) -> None:
        """Catch the given signals, and call `on_signals` with the numbers that were received."""
        self._signals, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        for number in numbers:
            signal.signal(number, lambda *_: None)
        signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
        self.watch(self._signals, lambda: on_signals(self.take_signals()))

    def take_signals(self) -> bytes:
        """Return the numbers of the caught signals that have not been handled yet."""
        with suppress(BlockingIOError):
            return os.read(self._signals, 65536)
        return b""

    def run_once(self, until: float = inf) -> None:
        """Wait for events until that time at most, then run the callbacks of ready descriptors and timers."""
        deferred, self._deferred = self._deferred, {}
        for callback in deferred:
            callback()
        for fd, _ in self._epoll.poll(0.0 if deferred else self._poll_timeout(until)):
            if (reader := self._readers.get(fd)) is not None:
                reader()
        self._look_for_pause()
        self._run_timers()

    def _poll_timeout(self, until: float) -> float | None:
        while self._timers and self._timers[0].callback is None:
            heapq.heappop(self._timers)
        until = min(until, self._timers[0].when) if self._timers else until
        return None if until == inf else min(max(0.0, until - now()), LONGEST_SLEEP)

    def _run_timers(self) -> None:
        """Run the due timers. Timers that they schedule without delay run after the next poll."""
        moment = now()
        while self._timers and self._timers[0].when <= moment:
            callback = heapq.heappop(self._timers).callback
            if callback is not None:
                callback()
