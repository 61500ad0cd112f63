"""Identify each started program and its descendants by a cgroup and an environment variable.

A running guard tracks its descendants as a subreaper (see reaper.py), and cgroups only make killing fast and
reliable. If the guard and its parent are both killed, the next guard finds the leftover processes by cgroup
and variable. Where cgroups cannot be created, as in many containers, it uses the variable alone.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec_guard.processes import all_processes, descendants, process_info, read, send_signal

MARK: Final = "AISEXEC_GUARD"
"""The environment variable that identifies a process's guard and group."""

LEFTOVERS_TIMEOUT: Final = 5.0
"""Timeout in seconds for killing the processes that an earlier guard left behind."""

ENTER_ATTEMPTS: Final = 10
"""Attempts to enter a new cgroup, since systemd removes empty ones after the executive's unit stops."""


class Group:
    """The cgroup and the environment marker of one program and its descendants."""

    def __init__(self, number: int, mark: str, directory: Path | None) -> None:
        self.number = number
        self.mark: Mapping[str, str] = {MARK: mark}
        """The variable to add to the program's environment."""
        self._directory = directory

    def add(self, pid: int) -> None:
        """Move a process into the cgroup, which its future children inherit."""
        for _ in range(ENTER_ATTEMPTS if self._directory is not None else 0):
            try:
                assert self._directory is not None
                self._directory.mkdir(parents=True, exist_ok=True)
                _write(self._directory / "cgroup.procs", str(pid))
            except FileNotFoundError:
                continue
            except OSError:  # it has exited, or the cgroup limit is reached; tracking works without
                return
            return

    def kill(self) -> None:
        """Kill all processes in the cgroup at once."""
        if self._directory is not None:
            with suppress(OSError):  # Linux before 5.14, or the cgroup is gone; the caller also kills by pid
                _write(self._directory / "cgroup.kill", "1")

    def remove(self) -> None:
        """Remove the cgroup, which must be empty."""
        if self._directory is not None:
            remove_cgroup(self._directory)


class Groups:
    """Creates the groups of one guard, and kills the processes that an earlier guard left in its groups."""

    def __init__(self, name: str, place: str) -> None:
        """`name` identifies the node on this machine. `place` is the previous guard's cgroup, or ""."""
        self._name = name
        self._marked = f"\0{MARK}={name}/".encode()
        self._last_number = 0
        self._directory = next(filter(_try_create_cgroup, [Path(place)] if place else own_cgroup(name)), None)
        self.place = str(self._directory or "")
        """The parent cgroup of all groups, recorded for the next guard; "" if cgroups are unavailable."""

    def make(self) -> Group:
        """Return a new group with the next free number."""
        self._last_number += 1
        directory = self._directory / str(self._last_number) if self._directory is not None else None
        return Group(self._last_number, f"{self._name}/{self._last_number}.", directory)

    def number_of(self, pid: int) -> int | None:
        """Return the number of the group in which a process was started, or None if it is unknown."""
        with suppress(OSError, ValueError):
            if self._directory is not None:
                below = f"/{self._directory.name}/".encode()
                return int(read(f"/proc/{pid}/cgroup").rpartition(below)[2].split()[0].partition(b"/")[0])
        with suppress(OSError, ValueError, IndexError):
            return int(_environment(pid).partition(self._marked)[2].partition(b".")[0])
        return None

    def kill_leftovers(self) -> int:
        """Kill the processes that an earlier guard of this node left behind, and return their number."""
        if self._directory is None:
            return _kill_all(self._find_marked)
        directories = [each for each in self._directory.iterdir() if each.is_dir()]
        found = _kill_all(lambda: [pid for directory in directories for pid in pids_in(directory)])
        for directory in directories:
            remove_cgroup(directory)
            if directory.exists():  # it holds an unkillable process, so its number must not be reused
                self._last_number = max(self._last_number, int(directory.name))
        return found + _kill_all(self._find_marked)

    def _find_marked(self) -> list[int]:
        found = [pid for pid in all_processes() if self._marked in _environment(pid) and process_info(pid)]
        return [*found, *descendants(found)]

    def remove(self) -> None:
        """Remove the parent cgroup when the guard exits. All groups must be empty."""
        if self._directory is not None:
            remove_cgroup(self._directory)


def own_cgroup(name: str) -> Iterator[Path]:
    """Yield the path of a cgroup `name` below this process's own, for each cgroup v2 mount."""
    with suppress(OSError, ValueError, StopIteration):
        lines = Path("/proc/self/cgroup").read_text().splitlines()
        own = next(line[3:] for line in lines if line.startswith("0::"))
        for line in Path("/proc/self/mountinfo").read_text().splitlines():
            fields = line.split()
            if fields[fields.index("-") + 1] == "cgroup2" and ".." not in own:
                root = "" if fields[3] == "/" else fields[3]
                yield Path(fields[4] + own.removeprefix(root).rstrip("/"), name)


def _try_create_cgroup(directory: Path) -> bool:
    """Create a cgroup if necessary. Return False if that fails or the directory is not a cgroup."""
    with suppress(OSError):
        directory.mkdir(exist_ok=True)
        if (directory / "cgroup.procs").exists():
            return True
        directory.rmdir()
    return False


def _kill_all(find: Callable[[], Sequence[int]]) -> int:
    """Kill the processes that `find` returns until none is left or time is up. Return the initial count."""
    found = len(left := find())
    until = time.monotonic() + LEFTOVERS_TIMEOUT
    dying: set[int] = set()  # `find` misses a process that is exiting, although its files are still open
    while (left or dying) and time.monotonic() < until:
        for pid in left:
            send_signal(pid, signal.SIGKILL)
        time.sleep(0.01)
        dying = {pid for pid in (*dying, *left) if process_info(pid)}
        left = find()
    return found


def _environment(pid: int) -> bytes:
    """Return a process's initial environment, with a NUL byte before each variable."""
    try:
        return b"\0" + read(f"/proc/{pid}/environ")
    except OSError:
        return b""


def pids_in(directory: Path) -> list[int]:
    """Return the process ids in a cgroup, or an empty list if it does not exist."""
    try:
        return [int(line) for line in (directory / "cgroup.procs").read_text().split()]
    except FileNotFoundError:
        return []


def remove_cgroup(directory: Path) -> None:
    """Remove a cgroup and the cgroups nested in it. Leave a directory alone that is not a cgroup."""
    if not (directory / "cgroup.procs").exists():
        return
    for below, _, _ in os.walk(directory, topdown=False):
        with suppress(OSError):
            os.rmdir(below)


def _write(path: Path, text: str) -> None:
    fd = os.open(path, os.O_WRONLY)  # no O_CREAT: never create a file outside cgroupfs
    try:
        os.write(fd, text.encode())
    finally:
        os.close(fd)
