"""The record file, which lists what the next guard must clean up if this one is killed.

The file is under /run, so a reboot removes it. Its JSON members must stay readable across upgrades.
"""

from __future__ import annotations

import fcntl
import json
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple


class MountPoint(NamedTuple):
    """A file system that is mounted for a service, or is about to be."""

    directory: str
    device: str


class Record:
    """The guard's crash recovery state. It is saved on every change, which does not block on a tmpfs."""

    def __init__(self, path: Path) -> None:
        """Lock and load the record. This blocks until the previous guard has exited."""
        self._path = path
        self._lock = -1
        with suppress(OSError):
            self._lock = os.open(path.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT, 0o600)
            fcntl.flock(self._lock, fcntl.LOCK_EX)
        self.groups = ""
        """The path of the cgroup that contains the components' processes."""
        self.addresses: list[str] = []
        self.cleanups: dict[str, tuple[list[str], dict[str, str]]] = {}
        """The cleanup command and its environment for each component."""
        self.last: list[str] = []
        """The components whose cleanup command runs after everything else has stopped."""
        self.mounts: list[MountPoint] = []
        """The file systems, in the order in which they were mounted."""
        self.lease = float("-inf")
        """The time at which the lease for the mounts expires."""
        with suppress(OSError, ValueError):
            known = json.loads(path.read_bytes())
            self.groups = str(known["groups"])
            self.addresses = [str(address) for address in known["addresses"]]
            self.cleanups = {
                str(component): (argv, env) for component, (argv, env) in known["endings"].items()
            }
            self.last = [str(component) for component in known.get("last", ())]
            self.mounts = [MountPoint(*point) for point in known.get("mounts", ())]
            self.lease = float(known.get("lease", self.lease))

    def save(self) -> None:
        """Replace the record file atomically. Raises OSError."""
        members = {
            "groups": self.groups,
            "addresses": self.addresses,
            "endings": self.cleanups,
            "last": self.last,
            "mounts": self.mounts,
            "lease": self.lease,
        }
        new = self._path.with_suffix(".new")
        fd = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)  # environments may hold passwords
        with os.fdopen(fd, "w") as file:
            json.dump(members, file)
        new.replace(self._path)

    @property
    def has_waiter(self) -> bool:
        """True if /proc/locks shows that another guard is waiting for the record's lock."""
        with suppress(OSError):
            lock = os.fstat(self._lock)
            place = f"{os.major(lock.st_dev):02x}:{os.minor(lock.st_dev):02x}:{lock.st_ino}"
            lines = Path("/proc/locks").read_text().splitlines()
            return any("->" in line and place in line.split() for line in lines)
        return False

    @property
    def is_empty(self) -> bool:
        return not (self.cleanups or self.addresses or self.mounts)

    def remove(self) -> None:
        with suppress(OSError):
            self._path.unlink()
