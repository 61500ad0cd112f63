"""Keeps what an executive hands over for its successor. It stays in memory, so that it ends with the boot."""

from __future__ import annotations

from collections.abc import Callable

from aisexec_guard.loop import now
from aisexec_guard.protocol import HANDOVER_TIMEOUT, HandOver, Lease, Recall, Recalled, Report, Request


class Handover:
    """Gives the text to the next executive only, and only if that asks before it does anything else."""

    def __init__(self, release: str, send: Callable[[Report], object]) -> None:
        self._release = release
        self._send = send
        self._text = self._offered = ""
        self._until = float("-inf")
        self._late_at = float("inf")
        self._is_late = False
        """Only a lease resets this, because an executive that has had no term may have learned nothing."""

    @property
    def is_waiting(self) -> bool:
        """True while the guard must not exit, because a successor may still come."""
        return bool(self._text) and now() < self._until

    def on_executive_connected(self) -> None:
        self._offered, self._text = self._text, ""
        self._is_late |= now() >= self._late_at

    def on_executive_disconnected(self) -> None:
        self._late_at = now() + HANDOVER_TIMEOUT

    def handle(self, request: Request, *, is_busy: bool) -> bool:
        """Note a request. Return True if that is all that it needs."""
        offered, self._offered = self._offered, ""
        if isinstance(request, HandOver):
            self._text, self._until = request.text, now() + HANDOVER_TIMEOUT
        elif isinstance(request, Recall):
            text = offered if now() < self._until else ""
            self._send(Recalled(text, self._release, is_busy, self._is_late))
        elif isinstance(request, Lease) and request.until > now():
            self._is_late = False
        return isinstance(request, HandOver | Recall)
