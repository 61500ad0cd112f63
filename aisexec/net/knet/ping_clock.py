"""Notices two machines behind one address and nodeid, from the clock readings in their pings."""

from __future__ import annotations

from collections import deque
from typing import Final

STEP_MIN: Final = 2
"""A reading that is at least this many seconds behind the previous one is not just a reordered ping."""

STEPS: Final = 3
PERIOD: Final = 30.0
"""A reboot sets the clock back once. STEPS such steps within PERIOD seconds show two clocks."""


class PingClock:
    """Follows the monotonic clock in the pings that arrive on one link."""

    __slots__ = ("_last", "_steps")

    def __init__(self) -> None:
        self._last = 0
        self._steps: deque[float] = deque(maxlen=STEPS)
        """When the clock last went back."""

    def shows_two_senders(self, seconds: int, nanoseconds: int, now: float) -> bool:
        """Record a reading. Return True if the clock has just gone back, and keeps doing so."""
        if not (0 <= seconds < 2**32 and 0 <= nanoseconds < 10**9):
            return False  # the sender has another byte order or word size
        last, self._last = self._last, seconds
        if seconds > last - STEP_MIN:
            return False
        self._steps.append(now)
        return len(self._steps) == STEPS and now - self._steps[0] <= PERIOD
