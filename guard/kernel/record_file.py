"""The record file, which lists what the next guard must release if this one is killed, and its locks.

The file is under /run, so a reboot removes it, and writing it does not wait for a disk.
"""

from __future__ import annotations

import fcntl
import json
import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec_guard._linux import F_OFD_GETLK, F_OFD_SETLK
from aisexec_guard.core.record import Json
from aisexec_guard.kernel.processes import read

_RANGE: Final = struct.Struct("hhqqi4x")
"""struct flock: type, whence, start, length, pid."""


class RecordFile:
    """One guard at a time holds the lock file's flock(2). The shims of each hold a read lock of fcntl(2)."""

    def __init__(self, path: Path, locks: list[int] | None = None) -> None:
        """Block until the previous guard has exited, unless an upgrade has passed on the `locks`."""
        self.path = path
        self.accounts_prefix = str(path.with_suffix(".account-"))
        """Begins the paths of the name service's answers. They stay for the next guard, until a reboot."""
        self.lock, self.shim_lock = locks or (-1, -1)
        with suppress(OSError):
            if locks is None:
                self.lock = os.open(path.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT, 0o600)
                fcntl.flock(self.lock, fcntl.LOCK_EX)
                self.shim_lock = os.open(path.with_suffix(".lock"), os.O_RDWR)
                fcntl.fcntl(self.shim_lock, F_OFD_SETLK, _RANGE.pack(fcntl.F_RDLCK, 0, 0, 0, 0))

    def load(self) -> Json:
        """Return the record, or an empty one if it is unreadable."""
        with suppress(OSError, ValueError, RecursionError):
            if isinstance(record := json.loads(self.path.read_bytes()), dict):
                return record
        return {}

    def save(self, record: Json) -> None:
        """Replace the file atomically. Raises OSError."""
        new = self.path.with_suffix(".new")
        fd = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)  # environments may hold passwords
        with os.fdopen(fd, "wb") as file:
            file.write(json.dumps(record).encode())
        new.replace(self.path)

    def remove(self) -> None:
        with suppress(OSError):
            self.path.unlink()

    @property
    def has_earlier_shims(self) -> bool:
        """True while a shim of an earlier guard runs, which it does for as long as it has a descendant."""
        with suppress(OSError, ValueError):
            found = fcntl.fcntl(self.shim_lock, F_OFD_GETLK, _RANGE.pack(fcntl.F_WRLCK, 0, 0, 0, 0))
            return bool(_RANGE.unpack(found)[0] != fcntl.F_UNLCK)
        return False

    @property
    def has_waiter(self) -> bool:
        """True if /proc/locks shows that another guard is waiting for the record's lock."""
        with suppress(OSError):
            lock = os.fstat(self.lock)
            place = f"{os.major(lock.st_dev):02x}:{os.minor(lock.st_dev):02x}:{lock.st_ino}".encode()
            return any(b"->" in line and place in line.split() for line in read("/proc/locks").split(b"\n"))
        return False
