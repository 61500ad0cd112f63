"""How programs that we start are known again, with all that they start: a cgroup, and a variable.

While we live the kernel tells us what is below us (guard.reaper), and cgroups only make killing quick and
sure.  When the guard and its parent are killed together, the next one goes by them and by the variable; where
no cgroup can be made, as in many containers, by the variable alone.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec_guard.processes import all_processes, descendants, look_at, read, send_signal

MARK: Final = "AISEXEC_GUARD"
"""Variable that names the guard and the group."""

LEFTOVERS_TIME: Final = 5.0
"""Seconds for what an earlier guard left to end."""

TRIES: Final = 10
"""Of entering a new cgroup: systemd removes empty ones of a service that has just ended, as the executive."""


class Group:
    """A program with its descendants."""

    def __init__(self, number: int, mark: str, directory: Path | None) -> None:
        self.number = number
        self.mark: Mapping[str, str] = {MARK: mark}
        """For its environment."""
        self._directory = directory

    def add(self, pid: int) -> None:
        """This process, and what it will start."""
        for _ in range(TRIES if self._directory is not None else 0):
            try:
                assert self._directory is not None
                self._directory.mkdir(parents=True, exist_ok=True)
                _write(self._directory / "cgroup.procs", str(pid))
            except FileNotFoundError:
                continue
            except OSError:  # it has ended, or there may be no more cgroups: it is found without
                return
            return

    def kill(self) -> None:
        """All at once, as far as they are in the cgroup."""
        if self._directory is not None:
            with suppress(OSError):  # Linux before 5.14, or systemd has removed it: they are found without
                _write(self._directory / "cgroup.kill", "1")

    def remove(self) -> None:
        """When it is empty."""
        if self._directory is not None:
            remove_cgroup(self._directory)


class Groups:
    """Makes them."""

    def __init__(self, name: str, place: str) -> None:
        """name: this node's on this machine; place: where the guard before had cgroups, or empty."""
        self._name = name
        self._marked = f"\0{MARK}={name}/".encode()
        self._made = 0
        self._directory = next(filter(_can_be_had, [Path(place)] if place else own_cgroup(name)), None)
        self.place = str(self._directory or "")
        """For the next guard; empty: no cgroup can be made here."""

    def make(self) -> Group:
        """A new one."""
        self._made += 1
        directory = self._directory / str(self._made) if self._directory is not None else None
        return Group(self._made, f"{self._name}/{self._made}.", directory)

    def number_of(self, pid: int) -> int | None:
        """Of the group that a process was started in."""
        with suppress(OSError, ValueError):
            if self._directory is not None:
                below = f"/{self._directory.name}/".encode()
                return int(read(f"/proc/{pid}/cgroup").rpartition(below)[2].split()[0].partition(b"/")[0])
        with suppress(OSError, ValueError, IndexError):
            return int(_environment(pid).partition(self._marked)[2].partition(b".")[0])
        return None

    def end_leftovers(self) -> int:
        """Kill what an earlier guard of this node has left; how many there were."""
        if self._directory is None:
            return _end(self._find_marked)
        directories = [each for each in self._directory.iterdir() if each.is_dir()]
        found = _end(lambda: [pid for directory in directories for pid in pids_in(directory)])
        for directory in directories:
            remove_cgroup(directory)
            if directory.exists():  # something there cannot be killed, so the name is taken
                self._made = max(self._made, int(directory.name))
        return found + _end(self._find_marked)

    def _find_marked(self) -> list[int]:
        found = [pid for pid in all_processes() if self._marked in _environment(pid) and look_at(pid)]
        return [*found, *descendants(found)]

    def remove(self) -> None:
        """At the end, when all are empty."""
        if self._directory is not None:
            remove_cgroup(self._directory)


def own_cgroup(name: str) -> Iterator[Path]:
    """A directory below the cgroup that we are in, if this machine has cgroup v2."""
    with suppress(OSError, ValueError, StopIteration):
        lines = Path("/proc/self/cgroup").read_text().splitlines()
        own = next(line[3:] for line in lines if line.startswith("0::"))
        for line in Path("/proc/self/mountinfo").read_text().splitlines():
            fields = line.split()
            if fields[fields.index("-") + 1] == "cgroup2" and ".." not in own:
                root = "" if fields[3] == "/" else fields[3]
                yield Path(fields[4] + own.removeprefix(root).rstrip("/"), name)


def _can_be_had(directory: Path) -> bool:
    """It is one, and we may make others in it."""
    with suppress(OSError):
        directory.mkdir(exist_ok=True)
        if (directory / "cgroup.procs").exists():
            return True
        directory.rmdir()
    return False


def _end(find: Callable[[], Sequence[int]]) -> int:
    """Kill them until there are none; how many there were."""
    found = len(left := find())
    until = time.monotonic() + LEFTOVERS_TIME
    while left and time.monotonic() < until:
        for pid in left:
            send_signal(pid, signal.SIGKILL)
        time.sleep(0.01)
        left = find()
    return found


def _environment(pid: int) -> bytes:
    """As it was at its start; a zero byte before each variable."""
    try:
        return b"\0" + read(f"/proc/{pid}/environ")
    except OSError:
        return b""


def pids_in(directory: Path) -> list[int]:
    """Processes of a cgroup; none where there is no such cgroup."""
    try:
        return [int(line) for line in (directory / "cgroup.procs").read_text().split()]
    except FileNotFoundError:
        return []


def remove_cgroup(directory: Path) -> None:
    """With those that a program made inside; nothing that is no cgroup."""
    if not (directory / "cgroup.procs").exists():
        return
    for below, _, _ in os.walk(directory, topdown=False):
        with suppress(OSError):
            os.rmdir(below)


def _write(path: Path, text: str) -> None:
    fd = os.open(path, os.O_WRONLY)  # never makes a file
    try:
        os.write(fd, text.encode())
    finally:
        os.close(fd)
