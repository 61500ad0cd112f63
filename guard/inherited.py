"""Holds back a restarted executive's commands until those of the earlier executive have finished.

An agent's action, such as a promotion, outlives the executive that requested it. The next executive does not
know of it, and would take the result of a probe for final.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec_guard.jobs import Job
from aisexec_guard.protocol import Run


class InheritedCommands:
    """Tracks the running commands that change a component. Calls `resume` with the requests that may run."""

    def __init__(self, resume: Callable[[list[Run]], None]) -> None:
        self._resume = resume
        self._running: set[Job] = set()
        self._waiting: dict[str, list[Run]] = {}
        """The requests for each component on which a command of an earlier executive still runs."""

    def on_started(self, job: Job) -> None:
        self._running.add(job)

    def on_ended(self, job: Job) -> None:
        """Note that a command has finished or is being killed."""
        self._running.discard(job)
        if job.component in self._waiting and all(one.component != job.component for one in self._running):
            self._resume(self._waiting.pop(job.component))

    def on_executive_disconnected(self) -> None:
        self._waiting = {job.component: [] for job in self._running}

    def holds_back(self, request: Run) -> bool:
        """Return True, and keep the request, if it has to wait."""
        if request.component in self._waiting:
            self._waiting[request.component].append(request)
        return request.component in self._waiting

    def clear(self) -> None:
        """Forget all commands and requests, because the guard stops everything."""
        self._running, self._waiting = set(), {}
