"""Create, examine and kill cgroups. Each is named by its directory, and "" stands for none.

A step's shim shows which processes are the step's. Its cgroup only makes killing fast, and lets the next
guard find the processes if the shim was killed too.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import cache
from typing import Final

from aisexec_guard.kernel.processes import read, signal_if

ENTER_ATTEMPTS: Final = 10
"""Attempts to enter a new cgroup, since systemd removes empty ones after the executive's unit stops."""


@cache
def _hierarchies() -> tuple[tuple[bytes, str, str], ...]:
    """Return the hierarchies, which systemd mounts at boot. Reading them would dominate each unit's kill."""
    return tuple(_read_hierarchies())


def _read_hierarchies() -> Iterator[tuple[bytes, str, str]]:
    """Yield the label in /proc/PID/cgroup, the root and the mount point of each of systemd's hierarchies."""
    lines = [line.split(b" ") for line in read("/proc/self/mountinfo").split(b"\n") if line]
    for label, kind, option in ((b"", b"cgroup2", b""), (b"name=systemd", b"cgroup", b"name=systemd")):
        for fields in lines:
            if fields[-3] == kind and option in fields[-1]:
                yield label, os.fsdecode(fields[3]).rstrip("/"), os.fsdecode(fields[4])


def _cgroup_of(process: int | str, label: bytes) -> str:
    lines = (line.split(b":", 2) for line in read(f"/proc/{process}/cgroup").split(b"\n") if line)
    return next((os.fsdecode(path) for _, name, path in lines if name == label), "..")


def own_cgroup(name: str) -> Iterator[str]:
    """Yield the directory of a cgroup `name` below this process's own, for each cgroup v2 mount."""
    with suppress(OSError):
        for label, root, directory in _hierarchies():
            if not label and ".." not in (own := _cgroup_of("self", label)):
                yield f"{directory}{own.removeprefix(root).rstrip('/')}/{name}"


def unit_directories(cgroups: Iterable[str]) -> list[str]:
    """Return the directories of those cgroups that exist and do not hold the guard. Raises OSError.

    The last part of a cgroup's name may be a glob pattern.
    """
    return [path for cgroup in cgroups for path in _directories(cgroup)]


def _directories(cgroup: str) -> list[str]:
    parent, _, pattern = cgroup.rpartition("/")
    for label, root, directory in _hierarchies():
        place, own = directory + parent.removeprefix(root), _cgroup_of("self", label)
        if not (pattern and cgroup.startswith(f"{root}/")):
            continue
        names = [pattern]
        if "*" in pattern:
            with suppress(FileNotFoundError):
                names = [name for name in os.listdir(place) if fnmatchcase(name, pattern)]
        if found := [name for name in names if os.path.isdir(f"{place}/{name}")]:
            return [f"{place}/{name}" for name in found if not f"{own}/".startswith(f"{parent}/{name}/")]
    return []


def directory_of(pid: int) -> str:
    """Return the directory of a process's cgroup, or "" if that is unknown or holds the guard."""
    with suppress(OSError):
        for label, _, _ in _hierarchies():
            if "*" not in (cgroup := _cgroup_of(pid, label)) and (found := _directories(cgroup)):
                return found[0]
    return ""


def create(directory: str) -> bool:
    """Create a cgroup if necessary. Return False if that fails or the directory is not a cgroup."""
    with suppress(OSError):
        with suppress(FileExistsError):
            os.mkdir(directory)
        if os.path.exists(f"{directory}/cgroup.procs"):
            return True
        os.rmdir(directory)
    return False


def enter(directory: str) -> None:
    """Move this process into a cgroup, which its future children inherit."""
    for _ in range(ENTER_ATTEMPTS if directory else 0):
        try:
            os.makedirs(directory, exist_ok=True)
            _write(f"{directory}/cgroup.procs", "0")
        except FileNotFoundError:
            continue
        except OSError:  # the limit of cgroups is reached; the shim tracks the processes without
            return
        return


def kill(directory: str) -> None:
    """Send SIGKILL to all processes in and below a cgroup."""
    try:
        if directory:
            _write(f"{directory}/cgroup.kill", "1")
    except OSError:  # Linux before 5.14, cgroup v1, or the cgroup is gone
        for below, _, _ in os.walk(directory):
            for pid in _members(below):
                signal_if(pid, signal.SIGKILL, lambda candidate, below=below: candidate in _members(below))  # type: ignore[misc]


def pids_in(directory: str) -> list[int]:
    """Return the processes in and below a cgroup. Those of another pid namespace appear as 0."""
    return [pid for below, _, _ in os.walk(directory) for pid in _members(below)]


def is_populated(directory: str) -> bool:
    """Return True if a process may be in or below a cgroup, even one that is exiting."""
    try:
        return bool(directory) and b"populated 1" in read(f"{directory}/cgroup.events")
    except FileNotFoundError:  # cgroup v1, or the cgroup is gone
        return bool(pids_in(directory))
    except OSError:
        return True


def _members(directory: str) -> list[int]:
    with suppress(OSError):
        return [int(word) for word in read(f"{directory}/cgroup.procs").split()]
    return []


def remove(directory: str) -> None:
    """Remove a cgroup and those nested in it, if they are empty. Leave another directory alone."""
    if directory and os.path.exists(f"{directory}/cgroup.procs"):
        for below, _, _ in os.walk(directory, topdown=False):
            with suppress(OSError):
                os.rmdir(below)


def _write(path: str, text: str) -> None:
    fd = os.open(path, os.O_WRONLY)  # no O_CREAT: never create a file outside cgroupfs
    try:
        os.write(fd, text.encode())
    finally:
        os.close(fd)
