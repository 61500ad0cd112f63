"""Finds the login sessions in which the cluster's servers run, so that a shutdown spares them.

With pam_systemd, `su` and `runuser -l` move to a new scope unit before they start their command. Nothing
announces whose session that is. A list of the sessions costs less than a search through all servers.

The processes stay in their session. Without it, logind would remove the user's runtime directory and, with
RemoveIPC=, its shared memory.

The session of a check or a stop command is not spared. A check that the shutdown ends there counts as failed.

A shutdown does not spare a session that a unit opens more than a second after its start, unless the unit's
main process is in it. Nor does it spare a unit of a user's own systemd once the step's session for that user
has ended.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from glob import glob
from typing import Final

from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.jobs import Jobs
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.processes import parent_of
from aisexec_guard.kernel.session_order import Session, SessionOrder
from aisexec_guard.kernel.unit_processes import UnitProcesses

POLL_INTERVAL: Final = 1.0
"""Seconds between two looks for new sessions."""
ANCESTORS_MAX: Final = 256
"""The most generations between a session's processes and their shim."""

_SESSIONS: Final = "user.slice/user-*.slice/session-*.scope"


def session_directories() -> list[str]:
    """Return the cgroup of each login session. Process 1 is in init.scope, at the top of systemd's tree."""
    init_scope = cgroups.directory_of(1)
    return glob(f"{os.path.dirname(init_scope)}/{_SESSIONS}") if init_scope else []


class LoginSessions:
    """Orders each session of a service. A check's session has ended before that would help."""

    def __init__(
        self,
        loop: Loop,
        jobs: Jobs,
        units: UnitProcesses,
        order: SessionOrder,
        is_kept: Callable[[int], bool],
    ) -> None:
        """`is_kept` returns True for a resource whose processes may be a service's."""
        self._loop = loop
        self._jobs = jobs
        self._units = units
        self._order = order
        self._is_kept = is_kept
        self._is_ours: dict[Session, bool] = {}
        loop.call_later(POLL_INTERVAL, self._look)

    def _look(self) -> None:
        self._loop.call_later(POLL_INTERVAL, self._look)
        known, self._is_ours = self._is_ours, {}
        of_units = self._units.sessions()
        for directory in session_directories():
            with suppress(OSError):  # the session has just ended
                session = directory, os.stat(directory).st_ino
                is_ours = directory in of_units or known.get(session)
                if is_ours is None:
                    is_ours = self._judge(directory)
                if is_ours is not None:
                    self._is_ours[session] = is_ours
        self._order.set([session for session, is_ours in self._is_ours.items() if is_ours])

    def _judge(self, directory: str) -> bool | None:
        """Return True if a service has opened a session, or None if its processes have changed meanwhile.

        A unit's descendants do not count here. Each login through a clustered sshd would be ordered.
        """
        pids = cgroups.pids_in(directory)
        if self._units.follows_any(pids):
            return True
        # All processes of a session descend from the one that has opened it, so any of them has the answer.
        pid = next(filter(None, pids), 0)
        for _ in range(ANCESTORS_MAX):
            if not pid:
                return None
            if (job := self._jobs.children.get(pid)) is not None:
                return self._is_kept(job.resource)
            if pid == 1:
                break
            pid = parent_of(pid)
        return False
