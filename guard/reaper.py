"""Reap the guard's children: the programs that it started, and their orphaned descendants.

As a subreaper the guard inherits orphans from any session or cgroup. It assigns each to a job on adoption.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from aisexec_guard.groups import Groups
from aisexec_guard.jobs import Job
from aisexec_guard.loop import Loop
from aisexec_guard.processes import children, descendants, process_info, read
from aisexec_guard.trees import Tree


class Reaper:
    """Maps each child of the guard to its process tree."""

    def __init__(self, loop: Loop, groups: Groups) -> None:
        self._groups = groups
        self._owners: dict[int, Tree] = {}
        self._jobs: dict[int, Job] = {}
        """The jobs, keyed by group number."""
        self.strays = Tree(loop)
        """The orphans that could not be assigned to a job."""

    @property
    def jobs(self) -> list[Job]:
        """The jobs that still have processes."""
        return list(self._jobs.values())

    def add(self, job: Job) -> None:
        self._jobs[job.number] = job
        self._own(job.pid, job)

    def remove(self, job: Job) -> None:
        """Forget a job whose last process has exited."""
        del self._jobs[job.number]

    def adopt_orphans(self) -> None:
        """Adopt new orphans. The kernel gives no notification when a process is reparented."""
        self._adopt({})

    def _own(self, pid: int, tree: Tree) -> None:
        self._owners[pid] = tree
        tree.roots.add(pid)

    def reap(self, on_exit: Callable[[int, int], object]) -> None:
        """Collect exited children. `on_exit` gets each pid and status before the child's tree is notified."""
        exited: dict[int, int] = {}
        self._adopt(exited)
        while more := dict(_reap_exited()):
            exited |= more
            self._adopt(exited)  # their children are orphans now
        touched: dict[Tree, None] = {}
        for pid, status in exited.items():
            on_exit(pid, status)
            if (tree := self._owners.pop(pid, None)) is not None:
                tree.roots.discard(pid)
                touched[tree] = None
                if isinstance(tree, Job) and tree.pid == pid:
                    tree.on_reaped(status)
        for tree in touched:
            tree.on_root_exit()

    def _adopt(self, exited: Mapping[int, int]) -> None:
        """Assign each child that is not tracked yet to a process tree."""
        for pid in _own_children():
            if pid not in self._owners and (process := process_info(pid)) is not None:
                self._own(pid, self._owner(pid, process.session, exited))

    def _has_just_exited(self, job: Job) -> bool:
        return job.pid in self._owners and process_info(job.pid) is None

    def _owner(self, pid: int, session: int, exited: Mapping[int, int]) -> Tree:
        number = self._groups.number_of(pid)
        if number is not None and number in self._jobs:
            return self._jobs[number]
        if (tree := self._owners.get(session)) is not None:
            return tree
        # A login, such as `su -` or `runuser -l`, changes the environment, the session and the cgroup.
        place = _cgroup(pid)
        if place != _cgroup(os.getpid()):
            for job in self._jobs.values():
                if job.pid in self._owners and _cgroup(job.pid) == place:
                    return job
        late = [job for job in self._jobs.values() if job.pid in exited or self._has_just_exited(job)]
        return late[0] if len(late) == 1 else self.strays


def _reap_exited() -> Iterator[tuple[int, int]]:
    with suppress(ChildProcessError):
        while (exited := os.waitpid(-1, os.WNOHANG))[0]:
            yield exited[0], os.waitstatus_to_exitcode(exited[1])


def _own_children() -> list[int]:
    if os.path.exists("/proc/thread-self/children"):
        return children(os.getpid())
    own = os.getpid()
    return [pid for pid in descendants([own]) if (process := process_info(pid)) and process.parent == own]


def _cgroup(pid: int) -> bytes:
    with suppress(OSError):
        return read(f"/proc/{pid}/cgroup").rpartition(b"0::")[2]
    return b""
