"""Watches a lock's lease for `aisctl lock run`, because a hung daemon cannot report that it has expired."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable
from typing import Final

from libais.errors import CsException

POLL_INTERVAL: Final = 0.25
"""Longest interval in seconds between lease queries. It shrinks as the lease nears its end."""
POLL_INTERVAL_MIN: Final = 0.02
"""Shortest interval in seconds between lease queries."""

ANSWER_TIME: Final = 0.2
"""Seconds to wait for a last answer after the lease seems to have expired."""
WAKING_TIME: Final = 2.0
"""Seconds to wait for a last answer if this process itself was paused."""


class LeaseWatch:
    """Polls the daemon for the remaining lease. It uses a thread, because the call has no timeout."""

    def __init__(self, seconds_left: Callable[[], float]) -> None:
        self._seconds_left = seconds_left
        self._stops = threading.Event()
        self._until = math.inf
        self._answer_by = self._check_at = math.inf

    def ask(self) -> bool:
        """Query the lease once; return True if it has not expired."""
        asked = time.monotonic()
        with contextlib.suppress(CsException):  # a dead daemon is detected elsewhere
            self._until = asked + self._seconds_left()
        return self._until > asked

    def start(self) -> None:
        """Start the polling thread. Call this only after all child processes have been started."""
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        while not self._stops.wait(
            min(POLL_INTERVAL, max(POLL_INTERVAL_MIN, (self._until - time.monotonic()) / 2))
        ):
            self.ask()

    def stop(self) -> None:
        """Stop polling."""
        self._stops.set()

    def next_check(self) -> float:
        """Return the seconds until the lease should be checked again, or 0 if it has expired."""
        now = time.monotonic()
        if now < self._until:
            self._answer_by = math.inf
        elif now > self._check_at + ANSWER_TIME:
            self._answer_by = now + WAKING_TIME
        elif self._answer_by == math.inf:
            self._answer_by = now + ANSWER_TIME
        end = self._until if now < self._until else self._answer_by
        self._check_at = min(end, now + POLL_INTERVAL)
        return max(0.0, self._check_at - now)
