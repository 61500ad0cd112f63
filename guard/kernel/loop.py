"""The guard's event loop, with callbacks for readable descriptors and timers."""

from __future__ import annotations

import heapq
import select
import time
from collections.abc import Callable
from typing import Final

LONGEST_SLEEP: Final = 0.25
"""The longest epoll timeout in seconds. epoll's clock stops during system suspend, but timers must not."""
PAUSE_MIN: Final = 1.0
"""A gap of this many seconds between two iterations, while timers are set, counts as a pause."""
SUSPEND_MIN: Final = 0.1
"""The seconds by which CLOCK_BOOTTIME must outrun CLOCK_MONOTONIC to show a system suspend."""
READERS_MAX: Final = 64
"""The most descriptors served in one iteration before the timers run."""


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

    def run_once(self) -> None:
        """Wait for events, then run the callbacks of ready descriptors and due timers."""
        for fd, _ in self._epoll.poll(self._poll_timeout(), READERS_MAX):
            if (reader := self._readers.get(fd)) is not None:
                reader()
        self._look_for_pause()
        self._run_timers()

    def _poll_timeout(self) -> float | None:
        while self._timers and self._timers[0].callback is None:
            heapq.heappop(self._timers)
        if not self._timers:
            return None
        return min(max(0.0, self._timers[0].when - now()), LONGEST_SLEEP)

    def _run_timers(self) -> None:
        """Run the due timers. Timers that they schedule without delay run after the next poll."""
        moment = now()
        while self._timers and self._timers[0].when <= moment:
            callback = heapq.heappop(self._timers).callback
            if callback is not None:
                callback()
