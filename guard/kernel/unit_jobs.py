"""Perform `systemctl start`, `stop` and `is-active` over D-Bus, which saves a process for each call.

If systemd restarts during a job, the request is repeated, which is harmless. If systemd cannot be reached at
all, the guard runs systemctl.
"""

from __future__ import annotations

import signal as signals
from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol

from aisexec_guard.bus import Reply, Signal
from aisexec_guard.loop import Loop, Timer
from aisexec_guard.protocol import Run
from aisexec_guard.systemd import PATH, UNIT, Systemd
from aisexec_guard.unit_names import full_name
from aisexec_guard.unit_watches import ACTIVE_STATES

CALLS: Final = {"start": "StartUnit", "stop": "StopUnit"}
DONE: Final = ("done", "skipped")
UNREACHABLE_ERRORS: Final = ("NoReply", "ServiceUnknown", "NameHasNoOwner", "Disconnected", "ChildExited")
"""Suffixes of the D-Bus error names that mean that systemd is unreachable, not that the unit failed."""

FAILED: Final = 1
NOT_RUNNING: Final = 3
"""The exit statuses that systemctl would return."""

ReplyCallback = Callable[[int, bool, str], object]
"""A callback for a finished operation: exit status, whether it timed out, and its output."""


class Owned(Protocol):
    """A job that belongs to a component and is stopped with it."""

    @property
    def component(self) -> str: ...
    @property
    def leased(self) -> bool: ...


class UnitCommand(NamedTuple):
    """A parsed systemctl command."""

    verb: str
    unit: str


def parse_command(request: Run) -> UnitCommand | None:
    """Parse a request as a systemctl command. Return None if it cannot be performed over D-Bus."""
    program, *words = request.argv or [""]
    if program != "systemctl" or request.user or len(words) < 2:
        return None
    verb, *options, unit = words
    if "/" in unit or options != (["--quiet"] if verb == "is-active" else []):
        return None
    return UnitCommand(verb, full_name(unit)) if verb in (*CALLS, "is-active") else None


class UnitJob:
    """A systemctl command that is in progress over D-Bus."""

    def __init__(
        self,
        request: Run,
        command: UnitCommand,
        answer: ReplyCallback,
        fallback: Callable[[], object],
        deadline: Timer,
    ) -> None:
        self.component = request.component
        self.leased = request.leased
        self.command = command
        self.answer = answer
        self.fallback = fallback
        self.deadline = deadline
        self.path = ""
        """The job's D-Bus object path, once systemd has accepted it."""

    @property
    def is_new(self) -> bool:
        """True for a start or stop to which systemd has not assigned a job path yet."""
        return self.command.verb in CALLS and not self.path


class UnitJobs:
    """The systemctl commands that are in progress over D-Bus."""

    def __init__(self, loop: Loop, systemd: Systemd) -> None:
        self._loop = loop
        self._systemd = systemd
        self._jobs: dict[UnitJob, None] = {}
        self._removed: dict[str, str] = {}
        """Job results by path, for JobRemoved signals that may have overtaken the reply with that path."""
        systemd.listeners.append(self)

    def begin(self, request: Run, answer: ReplyCallback, fallback: Callable[[], object]) -> bool:
        """Start a request over D-Bus, or return False if that is impossible.

        `fallback` is called instead of `answer` if the connection is lost later.
        """
        command = parse_command(request)
        if command is None:
            return False
        self._systemd.ensure_connected()
        if not self._systemd.is_available:
            return False

        def on_timeout() -> None:
            self._complete(job, -signals.SIGKILL, timed_out=True)

        job = UnitJob(request, command, answer, fallback, self._loop.call_later(request.timeout, on_timeout))
        self._jobs[job] = None
        self._submit(job)
        return True

    def mute(self, which: Callable[[Owned], bool]) -> None:
        """Drop the selected jobs without a reply, and stop a unit whose start is not yet acknowledged."""
        for job in [job for job in self._jobs if which(job)]:
            self._forget(job)
            if job.command.verb == "start" and job.is_new:
                self._systemd.call("StopUnit", lambda reply: None, job.command.unit, "replace")

    def _forget(self, job: UnitJob) -> None:
        del self._jobs[job]
        job.deadline.cancel()

    def _complete(self, job: UnitJob, status: int, text: str = "", *, timed_out: bool = False) -> None:
        if job in self._jobs:
            self._forget(job)
            job.answer(status, timed_out, text)

    def _submit(self, job: UnitJob) -> None:
        verb, unit = job.command
        if verb == "is-active":
            self._systemd.call("LoadUnit", lambda reply: self._loaded(job, reply), unit)
        else:
            self._systemd.call(CALLS[verb], lambda reply: self._accepted(job, reply), unit, "replace")

    def _loaded(self, job: UnitJob, reply: Reply) -> None:
        def got(state: Any) -> None:
            if state is not None:  # otherwise systemd is away, and is asked again when it returns
                self._complete(job, 0 if state in ACTIVE_STATES else NOT_RUNNING, str(state))

        if not self._has_failed(job, reply):
            self._systemd.get(reply.body[0], UNIT, "ActiveState", got)

    def _accepted(self, job: UnitJob, reply: Reply) -> None:
        if not self._has_failed(job, reply):
            job.path = reply.body[0]
            if (result := self._removed.pop(job.path, None)) is not None:
                self._finished(job, result)
        if not any(job.is_new for job in self._jobs):
            self._removed.clear()

    def _has_failed(self, job: UnitJob, reply: Reply) -> bool:
        if reply.error and reply.error.rpartition(".")[2] not in UNREACHABLE_ERRORS:
            self._complete(job, FAILED, reply.text)
        return bool(reply.error)

    def _finished(self, job: UnitJob, result: str) -> None:
        if result in DONE:
            self._complete(job, 0)
            return

        def explained(why: str) -> None:
            also = f" ({why})" if why not in ("", "success") else ""
            self._complete(job, FAILED, f"{result}{also}; see journalctl -u {unit}")

        def loaded(reply: Reply) -> None:
            self._systemd.get_result(unit, PATH if reply.error else reply.body[0], explained)

        unit = job.command.unit
        self._systemd.call("LoadUnit", loaded, unit)

    # The systemd.Listener interface.

    def on_systemd_available(self) -> None:
        for job in self._jobs:
            job.path = ""
            self._submit(job)

    def on_systemd_lost(self, why: str) -> None:
        jobs, self._jobs = self._jobs, {}
        self._removed.clear()
        for job in jobs:
            job.deadline.cancel()
            job.fallback()

    def on_systemd_signal(self, signal: Signal) -> None:
        if signal.member != "JobRemoved":
            return
        _, path, _, result = signal.body
        job = next((job for job in self._jobs if job.path == path), None)
        if job is not None:
            self._finished(job, result)
        elif any(job.is_new for job in self._jobs):
            self._removed[path] = result
