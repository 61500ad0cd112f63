"""The plain-Python twin of aisexec/net/_replay_window.pyx, with the window as one 4096-bit integer."""

from __future__ import annotations

from typing import Final

from aisexec.net.limits import LATENESS_MAX, REPLAY_WINDOW, SILENCE_MAX

_MASK: Final = (1 << REPLAY_WINDOW) - 1


class ReplayWindow:
    __slots__ = ("_floor", "_next_floor", "_rises_at", "_seen", "heard_at", "highest")

    def __init__(self, floor: int, now: float) -> None:
        self.heard_at = now
        self.highest = floor
        self._seen = 1
        """Bit n is set if the counter `highest` - n has been seen."""
        self._floor = floor
        self._next_floor = floor
        self._rises_at = now + LATENESS_MAX

    def is_new(self, counter: int, now: float) -> bool:
        if now >= self._rises_at:
            self._raise_floor(now)
        behind = self.highest - counter
        if behind < 0:
            return True
        return behind < REPLAY_WINDOW and counter > self._floor and not self._seen >> behind & 1

    def mark(self, counter: int, now: float) -> None:
        self.heard_at = now
        ahead = counter - self.highest
        if ahead > 0:
            self._seen = (self._seen << ahead | 1) & _MASK if ahead < REPLAY_WINDOW else 1
            self.highest = counter
        else:
            self._seen |= 1 << -ahead

    def is_silent(self, now: float) -> bool:
        return now - self.heard_at > SILENCE_MAX

    def _raise_floor(self, now: float) -> None:
        silent = now - self.heard_at >= LATENESS_MAX
        self._floor = self.highest if silent else self._next_floor
        self._next_floor = self.highest
        self._rises_at = now + LATENESS_MAX
