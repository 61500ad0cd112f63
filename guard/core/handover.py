"""Keeps what an executive hands over for its successor. It stays in memory, so that it ends with the boot."""

from __future__ import annotations

from math import inf

from aisexec_guard.protocol import HANDOVER_TIMEOUT


class Handover:
    """Gives the text to the next executive only, and only if that asks before it does anything else."""

    def __init__(self) -> None:
        self._text = self._offered = ""
        self._until = -inf
        self._late_at = inf
        self.is_late = False
        """Only a lease resets this, because an executive that has had no term may have learned nothing."""

    @property
    def waits_until(self) -> float:
        """The time until which the guard must not exit, because a successor may still come."""
        return self._until if self._text else -inf

    def on_executive_connected(self, now: float) -> None:
        self._offered, self._text = self._text, ""
        self.is_late |= now >= self._late_at

    def on_executive_disconnected(self, now: float) -> None:
        self._late_at = now + HANDOVER_TIMEOUT

    def keep(self, text: str, now: float) -> None:
        self._text = text
        self._until = now + HANDOVER_TIMEOUT

    def take(self, now: float) -> str:
        """Return the text that is on offer, and withdraw the offer."""
        offered, self._offered = self._offered, ""
        return offered if now < self._until else ""
