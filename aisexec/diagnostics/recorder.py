"""The flight recorder: the latest log records, down to trace level, in a ring that survives a crash.

The ring is a file in /dev/shm in the format of ipc.blackbox, and a clean exit removes it. After a crash or
SIGKILL it remains. corosync-blackbox(8) can read it, and the next executive saves it in the state directory
before starting its own.
"""

from __future__ import annotations

import mmap
import os
import stat
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from aisexec_ipc import shared_memory
from aisexec_ipc.blackbox import (
    PAGE,
    RING_OFFSET,
    TRAILER,
    TRAILER_MAGIC,
    TRAILER_VERSION,
    WORD,
    BlackboxError,
    Ring,
    Trailer,
    encode,
    file_size,
    read_recording,
    ring_path,
)

DUMPS_MAX: Final = 16
"""The number of dumps kept in the state directory. The oldest is removed first."""

RESCUE_BYTES_MAX: Final = 80 * 1024 * 1024
"""At most this many bytes of a leftover ring are read; no real ring is larger."""

DUMP_PREFIX: Final = "fdata-"
NEWEST_DUMP: Final = "fdata"
_MODE: Final = 0o600


class FlightRecorder:
    """Records log lines in the shared-memory ring. Each costs microseconds, so nothing else is recorded."""

    def __init__(
        self,
        state_dir: str,
        size: int,
        run_dir: str = "/dev/shm",
        clock: Callable[[], int] = time.time_ns,
    ) -> None:
        """Create a ring of `size` bytes, rounded up to pages, or raise OSError.

        An existing ring is removed, so call rescue() first. `clock` returns nanoseconds since the epoch.
        """
        self.path = ring_path(state_dir, run_dir)
        self.records = 0
        """The number of records so far, including those that have been overwritten."""
        self._state_dir = state_dir
        self._clock = clock
        words = -(-max(size, PAGE) // PAGE) * PAGE // WORD
        self._size = file_size(words)
        shared_memory.remove(self.path)
        self._fd = shared_memory.create(self.path, self._size, mode=_MODE)
        try:
            self._map = mmap.mmap(self._fd, self._size)
        except OSError:
            os.close(self._fd)
            shared_memory.remove(self.path)
            raise
        os.lseek(self._fd, self._size, os.SEEK_SET)
        self._trailer = Trailer(
            TRAILER_MAGIC, TRAILER_VERSION, os.getpid(), clock() // 1_000_000_000, 0, 0
        )
        memory = memoryview(self._map)
        TRAILER.pack_into(memory, RING_OFFSET + words * WORD, self._trailer)
        self._ring = Ring(memory, words)

    @property
    def crash_descriptor(self) -> int:
        """The descriptor for a crash traceback, which is then read together with the records."""
        return self._fd

    def record(self, subsystem: str, priority: int, text: str, when: int | None = None) -> None:
        """Record a line. `when` is in nanoseconds since the epoch and defaults to now."""
        self.records += 1
        append = self._ring.append
        for chunk in encode(subsystem, min(max(priority, 0), 255), text, when or self._clock()):
            append(chunk)

    def dump(self) -> str:
        """Write all records to a file in the state directory and return its path. May raise OSError."""
        return _keep(bytes(self._map), self._state_dir, os.getpid(), self._clock() // 1_000_000_000)

    def close(self) -> None:
        """Remove the ring's file on a clean exit."""
        with suppress(FileNotFoundError):
            if os.path.samestat(os.stat(self.path), os.fstat(self._fd)):
                shared_memory.remove(self.path)


def rescue(state_dir: str, run_dir: str = "/dev/shm") -> str | None:
    """Save the ring that a crashed executive left behind. Return a log message, or None if there is none.

    Call this with the state directory's lock held. May raise OSError.
    """
    path = ring_path(state_dir, run_dir)
    try:
        fd = shared_memory.open_existing(path, read_only=True)
    except FileNotFoundError:
        return None
    try:
        status = os.fstat(fd)
        if not stat.S_ISREG(status.st_mode) or status.st_uid != os.geteuid():
            return None  # any user can create files in /dev/shm
        with open(fd, "rb", closefd=False) as file:
            data = file.read(RESCUE_BYTES_MAX)
    finally:
        os.close(fd)
    try:
        recording = read_recording(data)
    except BlackboxError:
        return None
    pid = 0 if recording.trailer is None else recording.trailer.pid
    kept = _keep(data, state_dir, pid, int(status.st_mtime))
    why = f" It crashed: {recording.crash.splitlines()[0]}." if recording.crash else ""
    return (
        f"The previous daemon (process {pid}) did not shut down cleanly.{why} Its last"
        f" {len(recording.records)} log records are in {kept}: corosync-blackbox --file {kept}"
    )


def _keep(data: bytes, state_dir: str, pid: int, seconds: int) -> str:
    """Write a dump atomically under corosync's file name, link `fdata` to it, and return its path."""
    stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(seconds))
    path = os.path.join(state_dir, f"{DUMP_PREFIX}{stamp}-{pid}")
    partial = f"{path}.partial"
    fd = os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC, _MODE)
    try:
        with open(fd, "wb") as file:
            file.write(data)
        os.replace(partial, path)
    except OSError:
        with suppress(OSError):
            os.unlink(partial)
        raise
    link = os.path.join(state_dir, NEWEST_DUMP)
    with suppress(FileNotFoundError):
        os.unlink(f"{link}.new")
    os.symlink(path, f"{link}.new")
    os.replace(f"{link}.new", link)
    _forget_oldest(state_dir)
    return path


def _forget_oldest(state_dir: str) -> None:
    dumps = [e for e in os.scandir(state_dir) if e.name.startswith(DUMP_PREFIX) and e.is_file()]
    dumps.sort(key=lambda entry: entry.stat().st_mtime)
    for entry in dumps[:-DUMPS_MAX]:
        os.unlink(entry.path)
