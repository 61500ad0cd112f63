"""The end of a lock's lease, for `aisexec-lck run`: an executive that stands still cannot tell of it."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable
from typing import Final

from libais.errors import CsException

ASKED_EACH: Final = 0.25
"""Seconds; more often when little is left ..."""
ASKED_MIN: Final = 0.02
"""... down to these."""

ANSWER_TIME: Final = 0.2
"""Seconds for a last answer when the time has passed, ..."""
WAKING_TIME: Final = 2.0
"""... and when it is this process that has stood still."""


class LeaseWatch:
    """Asks again and again, in a thread: a call has no timeout."""

    def __init__(self, seconds_left: Callable[[], float]) -> None:
        self._seconds_left = seconds_left
        self._stops = threading.Event()
        self._until = math.inf
        self._answer_by = self._next_look = math.inf

    def ask(self) -> bool:
        """Was something left when it was answered?"""
        asked = time.monotonic()
        with contextlib.suppress(CsException):  # an executive that is gone is noticed anyway
            self._until = asked + self._seconds_left()
        return self._until > asked

    def start(self) -> None:
        """When all processes are started."""
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        while not self._stops.wait(min(ASKED_EACH, max(ASKED_MIN, (self._until - time.monotonic()) / 2))):
            self.ask()

    def stop(self) -> None:
        """No more questions."""
        self._stops.set()

    def patience(self) -> float:
        """Seconds after which to look again; 0: the lease is over."""
        now = time.monotonic()
        if now < self._until:
            self._answer_by = math.inf
        elif now > self._next_look + ANSWER_TIME:
            self._answer_by = now + WAKING_TIME
        elif self._answer_by == math.inf:
            self._answer_by = now + ANSWER_TIME
        end = self._until if now < self._until else self._answer_by
        self._next_look = min(end, now + ASKED_EACH)
        return max(0.0, self._next_look - now)
