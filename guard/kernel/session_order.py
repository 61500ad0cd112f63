"""Orders the login sessions of services before the daemon, without a reload of systemd.

systemd reads a running scope's drop-in only in a reload, but it loads a new unit at any time. So each session
gets an instance of a template, which comes after the scope and before the daemon, and ends with the scope.

logind orders a scope after remote-fs.target. If a remote mount in turn comes after the daemon, the instance
would close an ordering cycle, and systemd would break it at shutdown by dropping any of its stop jobs. Such a
session gets no instance.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from typing import Final

from aisexec_guard.kernel.drop_ins import DropIns
from aisexec_guard.kernel.loop import now
from aisexec_guard.kernel.order_search import (
    FAILURE_DELAY,
    Procedure,
    Runner,
    RunTool,
    cycle_advice,
    units_after,
)

CHECK_INTERVAL: Final = 60.0
"""Seconds between two searches for a cycle while the sessions stay the same."""

START: Final = ("systemctl", "start", "--no-block", "--job-mode=fail")
"""In this mode, the start cannot cancel a stop of the scope."""
STOP: Final = ("systemctl", "stop", "--no-block")

_LAST_UNITS: Final = ("multi-user.target", "shutdown.target")
"""No session comes after these, so the search usually ends with its first command."""

Session = tuple[str, int]
"""A session's cgroup directory and its inode, because a later session can get the same name."""


class SessionOrder:
    """Starts and stops the sessions' targets, with one command at a time."""

    def __init__(self, run: RunTool, drop_ins: DropIns, log: Callable[[str], object]) -> None:
        self._runner = Runner(run)
        self._drop_ins = drop_ins
        self._log = log
        self._is_ordered: dict[Session, bool | None] = {}
        """Whether each session's target runs, or None after a failed command."""
        self._due_at = 0.0
        self._warning = ""
        """The last warning. It is not repeated while it holds."""

    def set(self, sessions: Collection[Session]) -> None:
        """Order these sessions. A call during a command is ignored, because the caller repeats it."""
        is_due = bool(sessions) and now() >= self._due_at
        has_new = any(session not in self._is_ordered for session in sessions)
        if not self._runner.is_busy and (is_due or has_new):
            self._runner.start(self._update(sessions))

    def _update(self, sessions: Collection[Session]) -> Procedure[None]:
        # Inactive units count too, or the cycle would seem to be gone early in a shutdown, and before the
        # mount at a boot.
        later = yield from units_after([self._drop_ins.daemon], lambda unit: unit not in _LAST_UNITS)
        known, self._is_ordered = self._is_ordered, {}
        warning = self._warning if later is None else ""
        for session in sessions:
            scope = os.path.basename(session[0])
            is_wanted = known.get(session) is not False if later is None else scope not in later
            self._is_ordered[session] = is_wanted
            if later is not None and not is_wanted:
                warning = _cycle_warning(later[scope])
            if known.get(session) == is_wanted:
                continue
            target = self._drop_ins.session_target(scope)
            # During a shutdown, even the stop of a target that never ran makes systemd report the cycle.
            if is_wanted or target in (later or ()):
                ended = yield (*(START if is_wanted else STOP), target)
                if ended.status:
                    self._is_ordered[session] = None
                    if known.get(session, True) is None:  # after one failure, the session has usually ended
                        warning = f"Cannot order {scope}, so a shutdown may end it too early: {ended.output}"
        has_failed = later is None or None in self._is_ordered.values()
        self._due_at = now() + (FAILURE_DELAY if has_failed else CHECK_INTERVAL)
        if warning and warning != self._warning:
            self._log(warning)
        self._warning = warning


def _cycle_warning(chain: tuple[str, ...]) -> str:
    return (
        "A shutdown will end the login sessions of services before the cluster has stopped them, because "
        f"systemd starts units in this order: {', '.join(chain[:-1])}, login sessions. {cycle_advice(chain)}"
    )
