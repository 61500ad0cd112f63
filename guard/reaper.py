"""Our children: programs that we have started, and what has lost its parent below them.

The kernel makes us the parent of the latter (PR_SET_CHILD_SUBREAPER), in whatever session, cgroup or
environment they are.  Whose they are we find out when they come.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from aisexec_guard.groups import Groups
from aisexec_guard.jobs import Job
from aisexec_guard.loop import Loop
from aisexec_guard.processes import children, descendants, look_at, read
from aisexec_guard.trees import Tree


class Reaper:
    """Knows which child belongs to what."""

    def __init__(self, loop: Loop, groups: Groups) -> None:
        self._groups = groups
        self._owners: dict[int, Tree] = {}
        self._jobs: dict[int, Job] = {}
        """By the number of their groups."""
        self.strays = Tree(loop)
        """Nobody knows any more who has started them."""

    @property
    def jobs(self) -> list[Job]:
        """Those of which something is left."""
        return list(self._jobs.values())

    def add(self, job: Job) -> None:
        """It has just been started."""
        self._jobs[job.number] = job
        self._own(job.pid, job)

    def remove(self, job: Job) -> None:
        """Nothing is left of it."""
        del self._jobs[job.number]

    def look(self) -> None:
        """Whether more has lost its parent: the kernel does not say when."""
        self._adopt({})

    def _own(self, pid: int, tree: Tree) -> None:
        self._owners[pid] = tree
        tree.roots.add(pid)

    def reap(self, heard: Callable[[int, int], object]) -> None:
        """Children have ended.  heard: called with the id and status of each, before its tree is."""
        ended: dict[int, int] = {}
        self._adopt(ended)
        while more := dict(_ended()):
            ended |= more
            self._adopt(ended)  # what they have left
        touched: dict[Tree, None] = {}
        for pid, status in ended.items():
            heard(pid, status)
            if (tree := self._owners.pop(pid, None)) is not None:
                tree.roots.discard(pid)
                touched[tree] = None
                if isinstance(tree, Job) and tree.pid == pid:
                    tree.reaped(status)
        for tree in touched:
            tree.look()

    def _adopt(self, ended: Mapping[int, int]) -> None:
        """Children that are new."""
        for pid in _own_children():
            if pid not in self._owners and (process := look_at(pid)) is not None:
                self._own(pid, self._owner(pid, process.session, ended))

    def _has_just_ended(self, job: Job) -> bool:
        return job.pid in self._owners and look_at(job.pid) is None

    def _owner(self, pid: int, session: int, ended: Mapping[int, int]) -> Tree:
        number = self._groups.number_of(pid)
        if number is not None and number in self._jobs:
            return self._jobs[number]
        if (tree := self._owners.get(session)) is not None:
            return tree
        # A login gives it a new environment, session and cgroup, as `su -` and `runuser -l` do.
        place = _cgroup(pid)
        if place != _cgroup(os.getpid()):
            for job in self._jobs.values():
                if job.pid in self._owners and _cgroup(job.pid) == place:
                    return job
        late = [job for job in self._jobs.values() if job.pid in ended or self._has_just_ended(job)]
        return late[0] if len(late) == 1 else self.strays


def _ended() -> Iterator[tuple[int, int]]:
    with suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            yield ended[0], os.waitstatus_to_exitcode(ended[1])


def _own_children() -> list[int]:
    if os.path.exists("/proc/thread-self/children"):
        return children(os.getpid())
    own = os.getpid()
    return [pid for pid in descendants([own]) if (process := look_at(pid)) and process.parent == own]


def _cgroup(pid: int) -> bytes:
    with suppress(OSError):
        return read(f"/proc/{pid}/cgroup").rpartition(b"0::")[2]
    return b""
