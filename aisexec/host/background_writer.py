"""Writes small files in a thread, so that a disk that hangs cannot hold up the event loop."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

from aisexec.host.memory import start_thread
from aisexec.services.base.machine import Writes

CLOSE_TIMEOUT: Final = 5.0
"""The seconds that shutdown waits for pending writes."""


class BackgroundWriter:
    """Writes one file at a time. Of several pending writes to one file, only the newest is made."""

    def __init__(self, write: Callable[[str, bytes], None]) -> None:
        """`write` gets a file's name and content in the thread, and raises OSError if it fails."""
        self._write = write
        self._waiting: dict[str, bytes] = {}
        """The content to write, by name. An entry stays until its write has ended."""
        self._failed: dict[str, tuple[bytes, str]] = {}
        """The content and the error of each file whose last write has failed."""
        self._ended = 0
        self._changed = threading.Condition()
        self._has_thread = self._is_closed = False

    def store(self, name: str, content: bytes) -> None:
        """Queue a write and return at once."""
        with self._changed:
            self._waiting[name] = content
            if not self._has_thread:
                start_thread("store", self._run)
                self._has_thread = True
            self._changed.notify_all()

    def retry(self) -> None:
        """Queue the failed writes again, except those that newer content is about to replace."""
        with self._changed:
            for name in self._failed.keys() - self._waiting.keys():
                self.store(name, self._failed[name][0])

    def is_written(self, name: str, timeout: float = 0.0) -> bool:
        """Return True if the last content of a file has been written. Wait up to `timeout` seconds for it."""
        with self._changed:
            has_ended = self._changed.wait_for(lambda: name not in self._waiting, timeout)
            return has_ended and name not in self._failed

    def writes(self) -> Writes:
        """Return how the writes are progressing."""
        with self._changed:
            error = next((error for _, error in self._failed.values()), "")
            return Writes(self._ended, bool(self._waiting), error)

    def close(self) -> None:
        """Try the failed writes once more, and wait up to CLOSE_TIMEOUT for all writes to end."""
        self.retry()
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self._waiting, CLOSE_TIMEOUT)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting or self._is_closed)
                if not self._waiting:
                    self._has_thread = False
                    return
                name, content = next(iter(self._waiting.items()))
            try:
                self._write(name, content)
                error = ""
            except OSError as failure:
                error = f"{failure.strerror} ({failure.errno})"
            with self._changed:
                self._ended += 1
                self._failed.pop(name, None)
                if error:
                    self._failed[name] = content, error
                if (newest := self._waiting.pop(name)) is not content:
                    self._waiting[name] = newest  # it goes last, so that a busy file cannot starve the others
                self._changed.notify_all()
