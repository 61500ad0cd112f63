"""Lets one thread or greenlet sleep until another wakes it."""

from __future__ import annotations

from typing import Any


class Gate:
    """An event for one sleeper.  Unlike threading.Event, it has no mutex that a signal could leave locked."""

    __slots__ = ("_lock",)

    def __init__(self, lock: Any) -> None:
        self._lock = lock
        lock.acquire()

    def wait(self, seconds: float) -> bool:
        """Sleep, unless `wake` was called since the last wait.  Return False after the timeout."""
        return bool(self._lock.acquire(True, seconds))

    def wake(self) -> None:
        """End the current or the next wait."""
        try:  # noqa: SIM105 (contextlib.suppress would be a tenth of a call's time)
            self._lock.release()
        except (RuntimeError, ValueError):  # it is awake; gevent raises ValueError
            pass
