"""Finds and kills the processes of systemd units, including the descendants that have left a unit's cgroup.

`su -` and PAMName= move a process into a new login session. Such a session belongs to the unit as a whole.
Any other cgroup may have had processes before, so only the descendants in it do.

If a trigger or an operator has started such a unit, the guard needs an answer from systemd to find its
processes.

If PIDFile= names a process that an operator has started by hand, a stop also ends the operator's session.
"""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

from aisexec_guard.core.effects import KillCgroup, LookAtCgroup
from aisexec_guard.core.events import CgroupSeen
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.handles import ProcessHandle
from aisexec_guard.kernel.processes import children_lister, parent_of

FOLLOWED_MAX: Final = 256
"""The most processes of a unit that are followed outside its cgroups and sessions. Each takes a descriptor.
"""

_SESSION: Final = re.compile(r"/session-[^/]+\.scope$")


class _Followed:
    """The main processes of one unit, and what has been found outside its cgroups."""

    def __init__(self) -> None:
        self.handles: dict[int, ProcessHandle] = {}
        self.sessions: dict[str, int] = {}
        """The inode of each session's cgroup directory, because a later session can get the same name."""
        self.is_incomplete = False

    def __bool__(self) -> bool:
        return bool(self.handles or self.sessions)

    def update(self, directories: Sequence[str], main_pids: Sequence[int] = ()) -> bool:
        """Forget what has ended, and add new descendants. Return True if any is outside the cgroups."""
        for pid in [pid for pid, handle in self.handles.items() if handle.has_exited()]:
            self.handles.pop(pid).close()
        self.sessions = {path: inode for path, inode in self.sessions.items() if _lives(path, inode)}
        for pid in main_pids:
            self._follow(pid, None)
        inside = {pid for path in (*directories, *self.sessions) for pid in cgroups.pids_in(path)}
        if parents := [*inside, *self.handles.keys() - inside]:
            children_of = children_lister()
            for parent in parents:  # the list grows by the descendants
                if parent not in inside:
                    members = set(self._follow_session(parent))
                    parents += members - inside - self.handles.keys()
                    inside |= members
                children = (pid for pid in children_of(parent) if pid not in inside)
                parents += [pid for pid in children if self._follow(pid, parent)]
        return bool(self.sessions or self.handles.keys() - inside)

    def _follow(self, pid: int, parent: int | None) -> bool:
        """Keep a handle of a process, unless it shares a cgroup with the guard. Return True if it is new."""
        if pid in self.handles:
            return False
        if len(self.handles) >= FOLLOWED_MAX:
            self.is_incomplete = True
            return False
        with suppress(OSError):
            handle = ProcessHandle(pid)
            # The pid may have been reused before the handle was opened, so ask again whose it is.
            if parent in (None, parent_of(pid)) and cgroups.directory_of(pid) and not handle.has_exited():
                self.handles[pid] = handle
            else:
                handle.close()
        return pid in self.handles

    def _follow_session(self, pid: int) -> list[int]:
        """Add the login session of a followed process, if it is in one, and return its processes."""
        with suppress(OSError):
            if _SESSION.search(path := cgroups.directory_of(pid)) and not self.handles[pid].has_exited():
                self.sessions[path] = os.stat(path).st_ino
                return cgroups.pids_in(path)
        return []


def _lives(session: str, inode: int) -> bool:
    with suppress(FileNotFoundError):
        return os.stat(session).st_ino == inode and cgroups.is_populated(session)
    return False


class UnitProcesses:
    """Carries out KillCgroup and LookAtCgroup. A new guard starts from the processes that it then finds."""

    def __init__(self, log: Callable[[str], object]) -> None:
        self._log = log
        self._followed: dict[int, _Followed] = {}

    def sessions(self) -> list[str]:
        """Return the cgroups of the login sessions that have been found in units, and still exist."""
        found = (session for followed in self._followed.values() for session in followed.sessions.items())
        return [path for path, inode in found if _lives(path, inode)]

    def follows_any(self, pids: Collection[int]) -> bool:
        """Return True if one of these processes is the main process of a unit, or has been found in one."""
        handles = (followed.handles for followed in self._followed.values())
        return any(not known[pid].has_exited() for known in handles for pid in known.keys() & pids)

    def kill(self, effect: KillCgroup) -> None:
        followed = self._followed.setdefault(effect.resource, _Followed())
        directories = cgroups.unit_directories(effect.cgroups)
        try:
            followed.update(directories)  # first, because an orphan cannot be attributed
        finally:
            for directory in (*directories, *followed.sessions):
                cgroups.kill(directory)
            for handle in followed.handles.values():
                handle.send_signal(signal.SIGKILL)

    def look(self, effect: LookAtCgroup) -> CgroupSeen:
        followed = self._followed.setdefault(effect.resource, _Followed())
        try:
            directories = cgroups.unit_directories(effect.cgroups)
            has_escaped = followed.update(directories, effect.main_pids)
        except OSError:
            return CgroupSeen(effect.resource, is_populated=True)
        if not followed and self._followed.pop(effect.resource).is_incomplete:
            where = " ".join(effect.cgroups)
            self._log(f"More than {FOLLOWED_MAX} processes have left {where}; check whether some still run")
        is_populated = bool(followed) or any(map(cgroups.is_populated, directories))
        return CgroupSeen(effect.resource, is_populated, has_escaped)
