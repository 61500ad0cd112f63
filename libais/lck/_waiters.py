"""Passes the daemon's notices to the threads and tasks that wait for a lock on one handle."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

from aisexec_ipc.layouts.lck import LckGrantedNotice
from libais._common.background import start_thread
from libais.errors import CsException

IDLE_TIME: Final = 0.25
"""The seconds after which the thread exits, unless a caller waits."""

Reader = Callable[[float], object]
"""Waits for notices for at most this many seconds, and passes them to `Waiters.notify`."""


class Outcome:
    """The result for which a thread or task waits.  Any thread may set it, and the first value stays."""

    __slots__ = ("_wake", "is_sent", "is_taken", "value")

    def __init__(self, wake: Callable[[], object]) -> None:
        self._wake = wake
        self.value: LckGrantedNotice | Exception | bool | None = None
        """True for a release that a batch has made.  False if the caller must make its request alone."""
        self.is_sent = False
        """True once a batch may contain the request."""
        self.is_taken = False
        """True once the daemon has accepted that request, and so watches its timeout."""

    def set(self, value: LckGrantedNotice | Exception | bool) -> None:
        """Wake the caller.  This is a step; see `_cleanup`."""
        if self.value is None:
            self.value = value
        self._wake()


class Waiters:
    """The lock requests whose outcome arrives as a notice, and the thread that reads for them."""

    def __init__(self) -> None:
        self.outcomes: dict[int, Outcome] = {}
        """By lock id.  The daemon's limit lck.opens bounds them."""
        self._lock = threading.Lock()
        """Protects `is_reading`.  It is never held during a blocking call."""
        self.is_reading = False
        self._has_notified = False

    def start_reading(self, read: Reader) -> None:
        """Read while a caller waits.  Only the thread keeps `read`, so an unused handle can be collected."""
        with self._lock:
            if not self.is_reading:
                start_thread("libais.lck.read", self._read, read)
                self.is_reading = True

    def _read(self, read: Reader) -> None:
        while True:
            self._has_notified = False
            try:
                read(IDLE_TIME)
            except CsException as error:
                for number in list(self.outcomes):
                    self.end(number, type(error)(error.what, code=error.code, advice=error.advice))
            with self._lock:
                # A caller that has just got its lock is likely to ask for another.
                if not (self.outcomes or self._has_notified):
                    self.is_reading = False
                    return

    def notify(self, notice: LckGrantedNotice) -> None:
        """Wake the caller that waits for this notice, unless it has withdrawn its request."""
        self._has_notified = True
        self.end(notice.lock, notice)

    def end(self, number: int, value: LckGrantedNotice | Exception) -> None:
        """End the wait for the lock with this id, if there is one."""
        if (outcome := self.outcomes.get(number)) is not None:
            outcome.set(value)
            self.outcomes.pop(number, None)  # only now, because an interrupted call is repeated
