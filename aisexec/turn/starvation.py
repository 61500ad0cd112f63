"""Delays the token briefly for this node's clients when they are starved of CPU.

Executives run at real-time priority. If they share a few CPUs with clients that send and read at full speed,
each token visit finds little to send but costs as much as a full one, at the clients' expense. The token
therefore waits while a client has more events than fit in its ring, is reading them, and is waiting for a
CPU; its messages wait longer than that anyway. A client that is slow for other reasons causes no delay.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

CHECK_INTERVAL: Final = 0.02
"""The seconds between checks of a client's scheduling delay."""

UNCHANGED_CHECKS_MAX: Final = 10
"""After this many checks without a change in the scheduling delay, the measurement restarts."""

STARVED: Final = 0.2
"""A process is starved if it was runnable but not running for more than this share of the time."""

PAUSE_MAX: Final = 0.001
"""The maximum wait in seconds at one token visit."""

PAUSES_OF_A_ROTATION_MAX: Final = 0.008
"""The maximum seconds that all members together wait for starved clients in one rotation."""


class Starvation:
    """Detects whether one client process is starved of CPU.

    `run_delay` returns the total seconds for which a process has waited for a CPU.
    """

    def __init__(self, run_delay: Callable[[int], float]) -> None:
        self._run_delay = run_delay
        self._pid = 0
        self._at = self._looked_at = float("-inf")
        self._delay = 0.0
        self.starved = False

    def is_due(self, now: float) -> bool:
        """Return whether it is time for the next check."""
        return now >= self._looked_at + CHECK_INTERVAL

    def look(self, pid: int, now: float) -> None:
        """Sample a process's scheduling delay. `starved` is meaningful from the second sample of it.

        The kernel counts a delay only when it has ended, so an unchanged value is ignored.
        """
        self._looked_at = now
        delay = self._run_delay(pid)
        same = pid == self._pid and now < self._at + UNCHANGED_CHECKS_MAX * CHECK_INTERVAL
        if same and delay == self._delay:
            return
        self.starved = same and delay - self._delay > STARVED * (now - self._at)
        self._pid, self._at, self._delay = pid, now, delay

    def pause(self, members: int) -> float:
        """Return the seconds that a token visit should wait, or 0.0 if the process is not starved."""
        return min(PAUSE_MAX, PAUSES_OF_A_ROTATION_MAX / max(1, members)) if self.starved else 0.0
