"""Path MTU discovery for one link to one node (docs/protocol/knet.md, 6).

The current MTU stays in effect during a search, and a path that answers nothing at all keeps its MTU. Sizes
are bytes on the wire, including the IP header.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

COMMON: Final = (576, 1280, 1400, 1450, 1492, 1500, 4500, 9000)
"""Common network MTUs, which the first round of a search probes all at once."""

TRIED_AT_ONCE: Final = 7
"""The number of sizes that a round probes between the largest good and the smallest bad size."""

ATTEMPTS: Final = 3
"""A size counts as too large after this many unanswered probes."""

ANSWER_TIME: Final = 0.15
"""A probe's answer is awaited for this many seconds plus four times the link's latency."""

CHECK_INTERVAL: Final = 1.0
"""The seconds between probes that confirm the current MTU. It is up to twice this if no ping is sent."""


class PathMtu:
    """Chooses the sizes to probe and records which were answered. `mtu` is the current result."""

    def __init__(
        self, least: int, device: int, interval: Callable[[], float], effective: Callable[[int], int]
    ) -> None:
        """`least` is the MTU that every path supports, and `device` the interface's MTU.

        `interval` returns the seconds between searches. `effective` rounds a size down to that of the longest
        datagram that fits in it, headers included.
        """
        self.mtu = self._least = least
        self._device = device
        self._interval = interval
        self._effective = effective
        self.next_probe = float("-inf")
        self._searching = False
        self._search_at = float("-inf")
        self._good = least
        self._bad = 0
        self._open: set[int] = set()
        self._attempts = 0
        self._began = 0.0

    @property
    def searching(self) -> bool:
        """True while a search for the largest size is in progress."""
        return self._searching

    @property
    def latest_probe(self) -> float:
        """The deadline for the next probe. A probe that only confirms the MTU can wait for a ping."""
        checks = not self._open and not self._searching and self.next_probe < self._search_at
        return self.next_probe + CHECK_INTERVAL if checks else self.next_probe

    def search(self, now: float) -> None:
        """Start a new search now, because the link is new or its MTU has changed."""
        self._open.clear()
        self._search_at = self.next_probe = now

    def probes(self, now: float, heard_at: float, latency: float) -> list[int]:
        """Return the sizes to probe now. `heard_at` is when the node last answered a ping."""
        if now < self.next_probe:
            return []
        self.next_probe = now + ANSWER_TIME + 4 * latency
        if self._open and self._attempts >= ATTEMPTS:
            if heard_at < self._began:
                return []  # the whole link may be down, which says nothing about sizes
            self._unanswered(now)
        if not self._open:
            self._next_round(now)
        self._attempts += 1
        return sorted(self._open, reverse=True)

    def answered(self, size: int, now: float) -> None:
        """Record that a probe of `size` bytes was answered."""
        if size not in self._open:
            return
        self._open = {other for other in self._open if other > size}
        self._good = max(self._good, size)
        self.mtu = max(self.mtu, size)
        if not self._open:
            self.next_probe = now if self._searching else now + CHECK_INTERVAL

    def refused(self, size: int, now: float) -> None:
        """Record that the kernel rejects packets of `size` bytes."""
        self._open = {other for other in self._open if other < size}
        self._bad = min(self._bad or size, size)
        if size <= self.mtu:
            self.mtu = self._good = self._least
            self.search(now)

    def _next_round(self, now: float) -> None:
        self._attempts = 0
        self._began = now
        if not self._searching and now >= self._search_at:
            self._searching = True
            self._search_at = now + self._interval()
            self._good = self._least
            self._bad = 0
            self._open = self._first_sizes()
        elif self._searching:
            self._open = self._sizes_between()
            if not self._open:
                self._searching = False
                self.mtu = self._good
                self.next_probe = now + CHECK_INTERVAL
        else:
            self._open = {self.mtu}

    def _first_sizes(self) -> set[int]:
        top = self._effective(self._device)
        return {top} | {size for size in (*map(self._effective, COMMON), self.mtu) if size < top}

    def _sizes_between(self) -> set[int]:
        if not self._bad:
            return set()
        step = max(1, (self._bad - self._good) // (TRIED_AT_ONCE + 1))
        sizes = {self._effective(size) for size in range(self._good + step, self._bad, step)}
        sizes.add(self._effective(self._bad - 1))
        return {size for size in sizes if self._good < size < self._bad}

    def _unanswered(self, now: float) -> None:
        """End a round in which some sizes got no answer."""
        lost, self._open = self._open, set()
        if self._searching:
            self._bad = min(lost)
        else:  # the current MTU no longer works
            self.mtu = self._least
            self._search_at = now
