"""Repeats a read in a thread, because a slow disk must not hold up the token."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import suppress

from aisexec.host.memory import start_thread


class BackgroundRead:
    """Starts at most one read in each interval, and none while the previous one is in flight."""

    def __init__(self, name: str, interval: float) -> None:
        self._name = name
        self._interval = interval
        self._thread: threading.Thread | None = None
        self._due_at = 0.0

    def postpone(self) -> None:
        """Start no read for one interval from now."""
        self._due_at = time.monotonic() + self._interval

    def start_if_due(self, read: Callable[[], None]) -> None:
        if time.monotonic() < self._due_at or (self._thread and self._thread.is_alive()):
            return
        self.postpone()
        with suppress(RuntimeError):  # the machine is out of threads, and the next read tries again
            self._thread = start_thread(self._name, read)
