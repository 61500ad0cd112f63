"""Persists the services' small files in the state directory, writing and syncing them in a thread."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Final

CLOSE_TIMEOUT: Final = 5.0
"""The seconds that shutdown waits for pending writes."""

RETRY_DELAY: Final = 1.0
"""The seconds after which a failed write is repeated."""


class StoredFiles:
    """Files in the current directory. Of several pending writes to one file, only the newest is made."""

    def __init__(self, failed: Callable[[str], object] = lambda text: None) -> None:
        """`failed` gets a message for the log. It may be called in the writer thread."""
        self._failed = failed
        self._waiting: dict[str, bytes] = {}
        self._unwritten: dict[str, bytes] = {}
        """The content of the files whose last write has failed."""
        self._retry: threading.Timer | None = None
        self._changed = threading.Lock()
        self._thread: threading.Thread | None = None
        self._has_synced_directory = False

    def load(self, name: str) -> bytes:
        """Return the file's content, including a pending write, or b"" if it cannot be read."""
        with self._changed:
            if name in self._waiting:
                return self._waiting[name]
        try:
            with open(name, "rb") as file:
                content = file.read()
        except FileNotFoundError:
            return b""
        except OSError as error:
            text = f"Cannot read {name} in the state directory: {error.strerror}"
            self._failed(f"{text}. It is treated as empty. Check the disk and the file's permissions.")
            return b""
        if not self._has_synced_directory:
            # An earlier daemon may have died between a rename and its sync. The services acknowledge what
            # they have loaded as stored, so a power cut must not take it back.
            try:
                _sync_directory()
                self._has_synced_directory = True
            except OSError:  # the write reports the error, and is repeated until it succeeds
                self.store(name, content)
        return content

    def store(self, name: str, content: bytes) -> None:
        """Queue a write of the file and return at once."""
        with self._changed:
            self._waiting[name] = content
            self._start_thread()

    def _start_thread(self) -> None:
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="store", daemon=True)
            self._thread.start()

    def _write_again(self) -> None:
        with self._changed:
            self._retry = None
            self._waiting = self._unwritten | self._waiting
            self._start_thread()

    def is_synced(self, name: str) -> bool:
        """Return True if the last content passed to `store` is on the disk."""
        with self._changed:
            return name not in self._waiting and name not in self._unwritten

    def close(self) -> None:
        """Wait up to CLOSE_TIMEOUT for the pending writes."""
        thread = self._thread
        if thread is not None:
            thread.join(CLOSE_TIMEOUT)
        if (retry := self._retry) is not None:
            retry.cancel()

    def _run(self) -> None:
        while True:
            with self._changed:
                if not self._waiting:
                    self._thread = None
                    if self._unwritten and self._retry is None:
                        self._retry = threading.Timer(RETRY_DELAY, self._write_again)
                        self._retry.daemon = True
                        self._retry.start()
                    return
                name, content = next(iter(self._waiting.items()))
            try:
                _replace(name, content)
                self._unwritten.pop(name, None)
            except OSError as error:
                if name not in self._unwritten:  # it is retried until the disk has room
                    text = f"Cannot write {name} in the state directory: {error.strerror}"
                    self._failed(f"{text}. The state in this file will be lost when the daemon restarts.")
                self._unwritten[name] = content
            with self._changed:
                if self._waiting[name] is content:
                    del self._waiting[name]


def _replace(name: str, content: bytes) -> None:
    """Replace the file atomically, and sync it and its directory. Only root may read it: amf.conf's secrets
    are part of the stored definitions.
    """
    with open(f"{name}.new", "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.replace(f"{name}.new", name)
    _sync_directory()


def _sync_directory() -> None:
    folder = os.open(".", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)
