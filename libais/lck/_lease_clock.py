"""When the node's lease ends on the program's own clock, computed from the daemon's answers."""

from __future__ import annotations

import math
import time
from typing import Final

READING_ERROR: Final = 0.001
"""The seconds by which `time_suspended` can be wrong."""


def now() -> float:
    """Return the time on the clock that keeps running while the machine is suspended, as the lease does."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def time_suspended() -> float:
    """Return the seconds for which the machine has been suspended since it booted."""
    while True:
        before, total = time.monotonic(), now()
        if time.monotonic() - before < READING_ERROR:  # a pause between the readings is no suspend
            return total - before


class LeaseClock:
    """The end of the lease.  All times are those of `now`.

    The daemon's clock stops during a system suspend, so it overstates a lease that began before one.  Its
    answers are reduced by the length of the suspend until that lease has ended on its clock, too.
    """

    def __init__(self, suspended: float) -> None:
        self.until = -math.inf
        """No other node takes over before this time.  It is infinite if the node needs no lease."""
        self._asked = -math.inf
        self._suspended = suspended
        self._overstated_by = 0.0
        self._overstated_until = -math.inf

    def on_answer(self, asked: float, left: float, answered: float, suspended: float) -> bool:
        """Count `left` seconds from the time of the query.  Return False if the lease has expired."""
        if asked > self._overstated_until:
            self._overstated_by = 0.0
        if suspended - self._suspended > 2 * READING_ERROR:
            if left < math.inf:
                self._overstated_by += suspended - self._suspended
                self._overstated_until = answered + left
            self._suspended = suspended
        left -= self._overstated_by
        if asked >= self._asked:  # two threads can report their answers in either order
            self._asked, self.until = asked, asked + left
        return left > 0
