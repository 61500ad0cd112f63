"""Injected faults that make a client crash, hang or lag in its callbacks."""

from __future__ import annotations

DIES = float("inf")
"""The duration of a callback in which the client dies."""


class CallbackFaults:
    """The injected faults of one client. Callbacks are counted from the time of injection."""

    def __init__(self) -> None:
        self._dies_in = self._hangs_in = 0
        """The number of callbacks until each fault occurs; 0 means never."""
        self._hang = 0.0
        self._lag = self._lags_until = 0.0

    def die(self, count: int) -> None:
        """Make the client die in its `count`th callback, before it can respond."""
        self._dies_in = count

    def hang(self, count: int, seconds: float) -> None:
        """Make the client hang in its `count`th callback."""
        self._hangs_in, self._hang = count, seconds

    def lag(self, delay: float, until: float) -> None:
        """Make each callback take `delay` seconds until the given time."""
        self._lag, self._lags_until = delay, until

    def callback(self, now: float) -> float:
        """Count a callback and return its duration in seconds."""
        seconds = self._lag if now < self._lags_until else 0.0
        if self._hangs_in:
            self._hangs_in -= 1
            if not self._hangs_in:
                seconds += self._hang
        if self._dies_in:
            self._dies_in -= 1
            if not self._dies_in:
                return DIES
        return seconds
