"""Find processes through /proc, and signal them through handles, so that a reused pid is never hit."""

from __future__ import annotations

import os
import signal
import time
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from aisexec_guard.kernel.handles import ProcessHandle, status_field

KILL_INTERVAL: Final = 0.02
"""Seconds between rounds of SIGKILL while processes remain."""
NAMES_MAX: Final = 5
"""The most processes that an error text names."""


def read(path: str) -> bytes:
    """Return the contents of a file in /proc or in a cgroup. Raises OSError."""
    with open(path, "rb", 0) as file:
        return file.read()


def all_processes() -> Iterator[int]:
    """Return the ids of all processes, including zombies."""
    return (int(name) for name in os.listdir("/proc") if name.isdigit())


def parent_of(pid: int) -> int:
    """Return the id of a process's parent, or 0 if there is no such process."""
    with suppress(OSError, ValueError, IndexError):
        return int(status_field(read(f"/proc/{pid}/status"), b"PPid"))
    return 0


def describe(pids: Iterable[int]) -> str:
    """Return the names and ids of the first NAMES_MAX processes."""
    names: list[str] = []
    for pid in pids:
        with suppress(OSError):
            names.append(f"{read(f'/proc/{pid}/comm').decode('utf-8', 'replace').strip()} (process {pid})")
        if len(names) == NAMES_MAX:
            break
    return ", ".join(names)


def children_lister() -> Callable[[int], list[int]]:
    """Return a function that lists a process's children. It can miss one while others are exiting."""
    if os.path.exists("/proc/thread-self/children"):
        return _children
    table = defaultdict(list)  # the kernel lacks CONFIG_PROC_CHILDREN
    for pid in all_processes():
        table[parent_of(pid)].append(pid)
    return lambda pid: table.pop(pid, [])


def _children(pid: int) -> list[int]:
    found: list[int] = []
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(FileNotFoundError):
                found += map(int, read(f"/proc/{pid}/task/{thread}/children").split())
    return found


@contextmanager
def descendants(root: int, excluded: Container[int] = ()) -> Iterator[list[ProcessHandle]]:
    """Yield the descendants of a subreaper, parents first, so that killing in order prevents respawning.

    `root` must be this process or its unreaped child. The trees of the `excluded` processes are left out.
    """
    children_of, generation = children_lister(), [root]
    found: dict[int, ProcessHandle] = {}
    try:
        while pids := [child for parent in generation for child in children_of(parent) if child not in found]:
            generation = []
            for pid in (candidate for candidate in pids if candidate not in excluded):
                with suppress(OSError):
                    handle = ProcessHandle(pid)
                    # The pid may have been reused before the handle was opened, so ask again whose it is.
                    parent = parent_of(pid)
                    if pid not in found and (
                        parent == root or (parent in found and not found[parent].has_exited())
                    ):
                        found[pid] = handle
                        generation.append(pid)
                    else:
                        handle.close()
        yield list(found.values())
    finally:
        for handle in found.values():
            handle.close()


def signal_if(pid: int, number: int, is_meant: Callable[[int], bool]) -> bool:
    """Signal a process if it is meant, and return True then. The test runs while a handle pins the pid."""
    with suppress(OSError):  # a cgroup lists a process of another pid namespace as 0, which is refused
        handle = ProcessHandle(pid)
        try:
            return is_meant(pid) and handle.send_signal(number)
        finally:
            handle.close()
    return False


def reap_children() -> tuple[dict[int, int], bool]:
    """Return the wait status of each child that has exited, and whether any child is left."""
    exited = {}
    try:
        while (found := os.waitpid(-1, os.WNOHANG))[0]:
            exited[found[0]] = found[1]
    except ChildProcessError:
        return exited, False
    return exited, True


def kill_descendants() -> None:
    """Kill and reap all descendants, including adopted orphans, until none is left that may be signalled."""
    while reap_children()[1]:
        with descendants(os.getpid()) as found:
            if found and not [process for process in found if process.send_signal(signal.SIGKILL)]:
                return
        time.sleep(KILL_INTERVAL)
