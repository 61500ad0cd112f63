"""Find processes through /proc, and signal them."""

from __future__ import annotations

import os
import signal
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

KILL_INTERVAL: Final = 0.02
"""Seconds between rounds of SIGKILL while processes remain."""


class Process(NamedTuple):
    """The parent and the session of a live process."""

    parent: int
    session: int


def all_processes() -> Iterator[int]:
    """Return the ids of all processes, including zombies."""
    return (int(name) for name in os.listdir("/proc") if name.isdigit())


def process_info(pid: int) -> Process | None:
    """Return a process's parent and session, or None if it has exited."""
    with suppress(OSError, ValueError):
        state, parent, _, session = read(f"/proc/{pid}/stat").rpartition(b")")[2].split(None, 4)[:4]
        return None if state in b"ZX" else Process(int(parent), int(session))
    return None


def read(path: str) -> bytes:
    """Return the contents of a file in /proc. Raises OSError."""
    with open(path, "rb", 0) as file:
        return file.read()


def children(pid: int) -> list[int]:
    """Return the children of all threads of a process. The list can miss one while others are exiting."""
    found: list[int] = []
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(FileNotFoundError):
                found += map(int, read(f"/proc/{pid}/task/{thread}/children").split())
    return found


def descendants(pids: Iterable[int]) -> list[int]:
    """Return the processes' descendants, parents first, so that killing in order prevents respawning."""
    children_of = children if os.path.exists("/proc/thread-self/children") else _children_by_parent()
    found: list[int] = []
    generation = list(pids)
    while generation := [child for parent in generation for child in children_of(parent)]:
        found += generation
    return found


def _children_by_parent() -> Callable[[int], list[int]]:
    """Return a function that lists a process's children, for kernels without CONFIG_PROC_CHILDREN."""
    table = defaultdict(list)
    for pid in all_processes():
        if (process := process_info(pid)) is not None:
            table[process.parent].append(pid)
    return lambda pid: table.pop(pid, [])


def send_signal(pid: int, number: int) -> None:
    """Send a signal, and ignore a process that has exited or may not be signalled."""
    with suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)


def may_signal(pid: int) -> bool:
    """Return False if this process lacks the permission to signal `pid`."""
    try:
        os.kill(pid, 0)
    except PermissionError:
        return False
    except ProcessLookupError:
        pass
    return True


def kill_descendants() -> None:
    """Kill and reap all descendants, including adopted orphans, until none is left that may be signalled."""
    while True:
        found = descendants([os.getpid()])
        for pid in found:
            send_signal(pid, signal.SIGKILL)
        try:
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            return
        if found and not any(map(may_signal, found)):
            return
        time.sleep(KILL_INTERVAL)
