"""Overwrites a file that holds one number, such as the ring id, without letting the disk hold up the token.

The number has to survive a crash of the daemon from the moment when `store` returns. Normally the page cache
ensures that. If the file does not take the number at once, a copy in memory stands in, which lasts as long as
the page cache would: until the machine stops.
"""

from __future__ import annotations

import os
import stat
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final
from urllib.parse import quote

from aisexec.host.background_writer import BackgroundWriter
from aisexec.host.guard_files import RUNTIME_DIRECTORY
from aisexec_ipc.shared_memory import SHM_DIRECTORY

WRITE_WAIT: Final = 0.005
"""The seconds that the event loop waits for a write, which normally takes some microseconds."""

QUOTED_PATH_MAX: Final = 230
"""The copy is named after the end of the file's path. With prefix and suffix, that fits into 255 bytes."""


def copy_of(path: str) -> str:
    """Return the path of a file's copy in memory."""
    name = quote(os.fsencode(path.strip("/")), safe="")[-QUOTED_PATH_MAX:]
    # Any user could occupy the copy's name in shared memory, so only a daemon without root uses that.
    directory = RUNTIME_DIRECTORY if os.access(RUNTIME_DIRECTORY, os.W_OK) else SHM_DIRECTORY
    return f"{directory}/aisexec-unwritten-{name}"


class NumberFile:
    """The writer of one file, and the file's copy in memory."""

    def __init__(self, path: str, write: Callable[[bytes], None]) -> None:
        """`write` gets the content in a thread, and raises OSError if it fails."""
        self._path = path
        self._copy = copy_of(path)
        self._directory = os.path.dirname(self._copy)
        self._write = write
        self.writer = BackgroundWriter(self._write_in_thread)
        self._pending: bytes | None = None
        """The newest content, until the file has it. Only that long is the copy needed."""
        self._lock = threading.Lock()
        """Guards `_pending` and the copy. It is never held while the disk is used."""

    def unwritten(self, size: int) -> bytes:
        """Return the `size` bytes that an earlier daemon could not write to the file, or zeros."""
        with suppress(OSError), open(self._copy, "rb", opener=_open) as copy:
            status = os.fstat(copy.fileno())
            # Any user can create a file in shared memory.
            if stat.S_ISREG(status.st_mode) and (status.st_uid, status.st_size) == (os.geteuid(), size):
                return copy.read(size)
        return bytes(size)

    def store(self, content: bytes) -> str | None:
        """Write the number. Return a message for the log if it would not yet survive a crash."""
        with self._lock:
            self._pending = content
        self.writer.store(self._path, content)
        self.writer.is_written(self._path, WRITE_WAIT)
        try:
            with self._lock:
                if self._pending is not None:
                    self._make_copy(content)
        except OSError as error:
            return (
                f"Cannot keep a copy of {self._path} in {self._directory} until its disk has"
                f" taken it: {error.strerror}. Check both before you restart the daemon."
            )
        return None

    def _write_in_thread(self, name: str, content: bytes) -> None:
        self._write(content)
        with self._lock:
            if self._pending is content:
                self._pending = None
                self.forget_copy()

    def _make_copy(self, content: bytes) -> None:
        new = f"{self._copy}.new"
        with suppress(FileNotFoundError):
            os.unlink(new)
        with open(new, "xb", opener=_open) as copy:
            copy.write(content)
        os.replace(new, self._copy)

    def forget_copy(self) -> None:
        """Remove the copy."""
        with suppress(OSError):  # it belongs to another user, and is never read
            os.unlink(self._copy)


def _open(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
