"""Persists the services' small files in the state directory, writing and syncing them in a thread."""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from aisexec.host.background_writer import BackgroundWriter
from aisexec.host.state import JOURNAL_FOLDER, RING_ID_PREFIX, sync_directory
from aisexec.services.base.machine import DiskProbe

PROBE: Final = ".probe"
"""The name under which test writes are queued. A file has it only for a moment, and only without O_TMPFILE.
"""

PROBE_BYTES: Final = 4096
"""The size of a test write. A file system may store a smaller file in its inode, and so needs no free block.
"""

_O_TMPFILE: Final = 0o20000000 | os.O_DIRECTORY
"""Linux's value. A Python that was built for an old glibc, such as conda-forge's, lacks the name."""


class StoredFiles:
    """Files in the current directory. Each is read from the disk only once, while the daemon starts."""

    def __init__(self, failed: Callable[[str], object] = lambda text: None) -> None:
        """`failed` gets a message for the log if a file cannot be read."""
        self._failed = failed
        self._contents: dict[str, bytes] = {}
        self.writer = BackgroundWriter(self._write)
        self.last_probe: DiskProbe | None = None
        """Only the writer's thread sets this."""
        self._has_synced_directory = False

    def load(self, name: str) -> bytes:
        """Return the file's content, including an unfinished write, or b"" if it cannot be read."""
        if name not in self._contents:
            self._contents[name] = self._read(name)
        return self._contents[name]

    def _read(self, name: str) -> bytes:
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
                sync_directory(".")
                self._has_synced_directory = True
            except OSError:  # the write reports the error, and is repeated until it succeeds
                self.store(name, content)
        return content

    def store(self, name: str, content: bytes) -> None:
        """Queue a write of the file and return at once."""
        self._contents[name] = content
        self.writer.store(name, content)

    def probe(self) -> None:
        """Queue a test write, which leaves no file. It also syncs the ring id, which its writer does not.
        """
        self.writer.store(PROBE, b"")

    def is_synced(self, name: str) -> bool:
        """Return True if the last content passed to `store` is on the disk."""
        return self.writer.is_written(name)

    def close(self) -> None:
        """Wait a few seconds for the pending writes."""
        self.writer.close()

    def _write(self, name: str, content: bytes) -> None:
        if name != PROBE:
            _replace(name, content)
            return
        began, serial = time.monotonic(), self.last_probe.serial + 1 if self.last_probe else 1
        try:
            _probe()
        finally:
            self.last_probe = DiskProbe(serial, time.monotonic() - began, *_space(), _free_in_run())
        _sync_ring_id()


def _space() -> tuple[int, int, int]:
    """Return the total and the free bytes of the journal's file system, and the bytes of the journal."""
    folder, journal = ".", 0
    with suppress(OSError), os.scandir(JOURNAL_FOLDER) as entries:  # it is missing without durable state
        folder = JOURNAL_FOLDER
        for entry in entries:
            with suppress(OSError):  # the journal may just have deleted the segment
                journal += entry.stat().st_size
    try:
        found = os.statvfs(folder)
    except OSError:
        return 0, 0, journal
    return found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize, journal


def _free_in_run() -> int | None:
    """Return the free bytes where systemd saves its state for a reload, or None without systemd."""
    try:
        found = os.statvfs("/run/systemd/system")
    except OSError:
        return None
    return found.f_bfree * found.f_frsize if found.f_blocks else None


def _probe() -> None:
    """Write and sync a file without a name, which a backup of the directory cannot notice."""
    try:
        descriptor = os.open(".", os.O_WRONLY | _O_TMPFILE | os.O_CLOEXEC, 0o600)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        descriptor = os.open(PROBE, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        os.unlink(PROBE)
    with open(descriptor, "wb") as file:
        file.write(os.urandom(PROBE_BYTES))  # zeros would be compressed away
        file.flush()
        os.fsync(descriptor)


def _sync_ring_id() -> None:
    for name in os.listdir():
        if name.startswith(RING_ID_PREFIX) and os.path.isfile(name) and os.access(name, os.R_OK):
            with suppress(FileNotFoundError), open(name, "rb") as file:
                os.fsync(file.fileno())


def _replace(name: str, content: bytes) -> None:
    """Replace the file atomically, and sync it and its directory. Only root may read it: amf.conf's secrets
    are part of the stored definitions.
    """
    with open(f"{name}.new", "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.replace(f"{name}.new", name)
    sync_directory(".")
