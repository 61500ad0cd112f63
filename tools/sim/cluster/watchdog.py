"""The watchdog device of a simulated node."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.corosync.watchdog.engine import SELF_FENCE_INTERVAL

OVERDUE: Final = 1.5 * SELF_FENCE_INTERVAL
"""Seconds after a keepalive by which a daemon that feeds the device has sent the next one."""

BOOT_TIME: Final = 2.0
"""Seconds from a reset to the start of the daemon."""


class SimulatedWatchdog:
    """Calls `reset` unless it is fed in time. Like a real one, it outlives the daemon."""

    identity = "simulated watchdog"

    def __init__(self, later: Callable[[float, Callable[[], None]], None], reset: Callable[[], None]) -> None:
        self.is_starving = False
        """True if the timer runs and a keepalive of self-fencing is overdue."""
        self._later = later
        self._reset = reset
        self._generation = 0
        """Changes with each keepalive, which voids the timers of the earlier ones."""
        self.timeout = 60
        self.keep_alive_failures = 0
        self.may_disarm: Callable[[], bool] = lambda: True

    def set_timeout(self, seconds: int) -> bool:
        self.timeout = seconds
        return True

    def keep_alive(self) -> None:
        self.disarm()
        generation = self._generation
        self._later(self.timeout, lambda: self._reset() if generation == self._generation else None)
        self._later(OVERDUE, lambda: self._starve() if generation == self._generation else None)

    def _starve(self) -> None:
        self.is_starving = True

    def disarm(self) -> None:
        """Stop the timer."""
        self._generation += 1
        self.is_starving = False
