"""Perform `systemctl start`, `stop` and `is-active` over D-Bus, which saves a process for each call.

If systemd restarts during a job, the request is repeated, which is harmless. If systemd cannot be reached at
all, the guard runs systemctl.

The open calls stay below the bus's limit, so commands can queue. A stop overtakes the queue. A queued command
times out only if systemd has stopped answering, and the lease is checked before a start leaves the queue.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Emptied, Event, Executed, Exited, Queued
from aisexec_guard.core.processes import KILLED
from aisexec_guard.core.unit_names import UnitCommand
from aisexec_guard.kernel.bus import Call, Reply, Signal
from aisexec_guard.kernel.loop import now
from aisexec_guard.kernel.systemd import PATH, UNIT, Systemd
from aisexec_guard.kernel.unit_watches import ACTIVE_STATES
from aisexec_guard.protocol import TEXT_MAX

CALLS: Final = {"start": "StartUnit", "stop": "StopUnit"}
DONE: Final = ("done", "skipped")
UNREACHABLE_ERRORS: Final = ("NoReply", "ServiceUnknown", "NameHasNoOwner", "Disconnected", "ChildExited")
"""Suffixes of the D-Bus error names that mean that systemd is unreachable, not that the unit failed."""

QUEUED_INTERVAL: Final = 1.0
"""The least seconds between two Queued events for a job."""

FAILED: Final = 1
NOT_RUNNING: Final = 3
"""The exit statuses that systemctl would return."""


@dataclass(slots=True, eq=False)
class UnitJob:
    """A systemctl command that is in progress over D-Bus."""

    effect: Spawn
    command: UnitCommand
    path: str = ""
    """The job's D-Bus object path, once systemd has accepted it."""
    call: Call | None = None
    """The call with which the job was last submitted."""
    is_executed: bool = False
    """True once a call has left the queue. The command's timeout begins then."""
    is_cancelled: bool = False

    @property
    def is_new(self) -> bool:
        """True for a start or stop to which systemd has not assigned a job path yet."""
        return self.command.verb in CALLS and not self.path


class UnitJobs:
    """The systemctl commands that are in progress over D-Bus. They cause the same events as a process."""

    def __init__(
        self, systemd: Systemd, emit: Callable[[Event], object], spawn: Callable[[Spawn], object]
    ) -> None:
        self._systemd = systemd
        self._emit = emit
        self._spawn = spawn
        self._jobs: dict[int, UnitJob] = {}
        """The jobs by resource."""
        self._removed: dict[str, str] = {}
        """Job results by path, for JobRemoved signals that may have overtaken the reply with that path."""
        self._report_queue_at = 0.0
        systemd.listeners.append(self)

    def begin(self, effect: Spawn, command: UnitCommand) -> bool:
        """Start a command over D-Bus, or return False if that is impossible."""
        self._systemd.ensure_connected()
        if self._systemd.is_available:
            self._jobs[effect.resource] = job = UnitJob(effect, command)
            self._submit(job)
        return self._systemd.is_available

    def drop_queued_starts(self, units: Container[str]) -> None:
        """End the starts that a stop of these units would overtake, and that would then undo it."""
        for job in [job for job in self._jobs.values() if job.command.unit in units]:
            if job.command.verb == "start" and self._systemd.cancel(job.call):
                self._complete(job, KILLED)

    def cancel(self, resource: int) -> None:
        """End a command. A start that was sent ends only with systemd's answer, as it could take effect."""
        if (job := self._jobs.get(resource)) is not None:
            job.is_cancelled = True
            if self._systemd.cancel(job.call) or not (job.is_new and job.command.verb == "start"):
                self._complete(job, KILLED)

    def _report_executed(self, job: UnitJob) -> None:
        if not job.is_executed:
            job.is_executed = True
            self._emit(Executed(job.effect.resource))

    def _report_queue(self) -> None:
        if now() >= self._report_queue_at:
            self._report_queue_at = now() + QUEUED_INTERVAL
            for resource, job in self._jobs.items():
                if not job.is_executed:
                    self._emit(Queued(resource))

    def _complete(self, job: UnitJob, status: int, text: str = "") -> None:
        if self._jobs.pop(job.effect.resource, None) is not None:
            self._systemd.cancel(job.call)
            self._report_executed(job)
            self._emit(Exited(job.effect.resource, status, text[:TEXT_MAX]))
            self._emit(Emptied(job.effect.resource))

    def _submit(self, job: UnitJob) -> None:
        (verb, unit), call, on_sent = job.command, self._systemd.call, partial(self._report_executed, job)
        self._systemd.cancel(job.call)
        if verb == "is-active":
            job.call = call("LoadUnit", partial(self._loaded, job), unit, on_sent=on_sent)
        else:
            job.call = call(CALLS[verb], partial(self._accepted, job), unit, "replace", on_sent=on_sent)

    def _loaded(self, job: UnitJob, reply: Reply) -> None:
        def got(state: Any) -> None:
            if state is not None:  # otherwise systemd is away, and is asked again when it returns
                self._complete(job, 0 if state in ACTIVE_STATES else NOT_RUNNING, str(state))

        self._report_queue()
        if not self._has_failed(job, reply):
            self._systemd.get(reply.body[0], UNIT, "ActiveState", got)

    def _accepted(self, job: UnitJob, reply: Reply) -> None:
        self._report_queue()
        if not self._has_failed(job, reply):
            job.path = reply.body[0]
            if job.is_cancelled:
                self._complete(job, KILLED)
            elif (result := self._removed.pop(job.path, None)) is not None:
                self._finished(job, result)
        if not any(job.is_new for job in self._jobs.values()):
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
        for job in list(self._jobs.values()):
            job.path = ""
            if job.is_cancelled:
                self._complete(job, KILLED)
            elif job.effect.resource in self._jobs:
                self._submit(job)
                if job.command.verb == "stop":
                    self.drop_queued_starts({job.command.unit})

    def on_systemd_lost(self, why: str) -> None:
        self._removed.clear()
        for job in list(self._jobs.values()):
            if job.is_cancelled:
                self._complete(job, KILLED)
            else:
                del self._jobs[job.effect.resource]
                self._spawn(job.effect)

    def on_systemd_signal(self, signal: Signal) -> None:
        if signal.member != "JobRemoved":
            return
        _, path, _, result = signal.body
        job = next((job for job in self._jobs.values() if job.path == path), None)
        if job is not None:
            self._finished(job, result)
        elif any(job.is_new for job in self._jobs.values()):
            self._removed[path] = result
