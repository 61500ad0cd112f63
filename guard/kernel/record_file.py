"""The record file, which lists what the next guard must clean up if this one is killed.

The file is under /run, so a reboot removes it. Its JSON members must stay readable across upgrades.
"""

from __future__ import annotations

import fcntl
import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from aisexec_guard.protocol import DECLARED_TIMEOUT

T = TypeVar("T")

CLEANUP_TIMEOUT: Final = 10.0
"""Timeout in seconds for a cleanup command that declares none, if the guard runs it on its own initiative."""


class MountPoint(NamedTuple):
    """A file system that is mounted for a service, or is about to be."""

    directory: str
    device: str


class Record:
    """The guard's crash recovery state. It is saved on every change, which does not block on a tmpfs."""

    def __init__(self, path: Path) -> None:
        """Lock and load the record. This blocks until the previous guard has exited.

        Malformed members and entries are skipped one by one, so that the others are still cleaned up.
        """
        self._path = path
        self._lock = -1
        with suppress(OSError):
            self._lock = os.open(path.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT, 0o600)
            fcntl.flock(self._lock, fcntl.LOCK_EX)
        known = _read(path)
        self.groups = _member(known, "groups", str, "")
        """The path of the cgroup that contains the components' processes."""
        self.addresses = [one for one in _member(known, "addresses", list, []) if isinstance(one, str)]
        self.cleanups: dict[str, tuple[list[str], dict[str, str]]] = {}
        """The cleanup command and its environment for each component."""
        for component, cleanup in _member(known, "endings", dict, {}).items():
            match cleanup:
                case [list(argv), dict(env)] if argv and _are_strings([*argv, *env.values()]):
                    self.cleanups[component] = argv, env
        last = _member(known, "last", list, [])
        self.last = [one for one in last if isinstance(one, str) and one in self.cleanups]
        """The components whose cleanup command runs after everything else has stopped."""
        points = _member(known, "mounts", list, [])
        self.mounts = [MountPoint(*one) for one in points if _are_strings(one) and len(one) == 2]
        """The file systems, in the order in which they were mounted."""
        self.lease = _member(known, "lease", float, float("-inf"))
        """The time at which the lease for the mounts expires."""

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

    def cleanup_timeout(self, component: str, default: float | None = None) -> float:
        """Return the seconds that a component's cleanup command may take, or `default` if it declares none.

        An agent plans with the time that it is told: VirtualDomain destroys a guest just before it is over.
        """
        declared = self.cleanups[component][1].get(DECLARED_TIMEOUT, "") if component in self.cleanups else ""
        if declared.isdecimal() and int(declared):
            return int(declared) / 1000
        return CLEANUP_TIMEOUT if default is None else default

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


def _read(path: Path) -> object:
    """Return the file's JSON value with all numbers as floats, or None if it is unreadable."""
    with suppress(OSError, ValueError, RecursionError):
        return json.loads(path.read_bytes(), parse_int=float)
    return None


def _member(known: object, name: str, kind: type[T], default: T) -> T:
    """Return a member of the JSON object `known`, or `default` if it is missing or of another type."""
    value = known.get(name) if isinstance(known, dict) else None
    return value if isinstance(value, kind) else default


def _are_strings(values: object) -> bool:
    return isinstance(values, list) and all(isinstance(value, str) for value in values)
