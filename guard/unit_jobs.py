"""What `systemctl start`, `stop` and `is-active` do for a unit, without a process for each.

systemd says what has become of a job.  When it is away meanwhile, the job is asked for again when it is back,
which changes nothing if it was done; when it cannot be reached at all, systemctl is run.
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
from aisexec_guard.unit_watches import WELL

CALLS: Final = {"start": "StartUnit", "stop": "StopUnit"}
DONE: Final = ("done", "skipped")
AWAY: Final = ("NoReply", "ServiceUnknown", "NameHasNoOwner", "Disconnected", "ChildExited")
"""Ends of the names of errors that say nothing of the unit."""

FAILED: Final = 1
DOES_NOT_RUN: Final = 3
"""Exit statuses, as systemctl has them."""

Answer = Callable[[int, bool, str], object]
"""See guard.guard.Completed."""


class Owned(Protocol):
    """What can be ended with its component."""

    @property
    def component(self) -> str: ...
    @property
    def leased(self) -> bool: ...


class Order(NamedTuple):
    """What systemctl would do."""

    verb: str
    unit: str


def order_of(request: Run) -> Order | None:
    """None: systemctl has to do it."""
    program, *words = request.argv or [""]
    if program != "systemctl" or request.user or len(words) < 2:
        return None
    verb, *options, unit = words
    if "/" in unit or options != (["--quiet"] if verb == "is-active" else []):
        return None
    return Order(verb, full_name(unit)) if verb in (*CALLS, "is-active") else None


class UnitJob:
    """One that is under way."""

    def __init__(
        self, request: Run, order: Order, answer: Answer, otherwise: Callable[[], object], deadline: Timer
    ) -> None:
        self.component = request.component
        self.leased = request.leased
        self.order = order
        self.answer = answer
        self.otherwise = otherwise
        self.deadline = deadline
        self.path = ""
        """Of the job on the bus, when systemd has accepted it."""

    @property
    def is_new(self) -> bool:
        """It is not known yet which of systemd's jobs it is."""
        return self.order.verb in CALLS and not self.path


class UnitJobs:
    """All of them."""

    def __init__(self, loop: Loop, systemd: Systemd) -> None:
        self._loop = loop
        self._systemd = systemd
        self._jobs: dict[UnitJob, None] = {}
        self._removed: dict[str, str] = {}
        """Results of jobs that were told while we did not know yet which are ours."""
        systemd.users.append(self)

    def begin(self, request: Run, answer: Answer, otherwise: Callable[[], object]) -> bool:
        """False: systemd cannot be asked, or not for that.  otherwise: later it cannot."""
        order = order_of(request)
        if order is None:
            return False
        self._systemd.want()
        if not self._systemd.is_there:
            return False

        def late() -> None:
            self._end(job, -signals.SIGKILL, timed_out=True)

        job = UnitJob(request, order, answer, otherwise, self._loop.call_later(request.timeout, late))
        self._jobs[job] = None
        self._ask(job)
        return True

    def silence(self, which: Callable[[Owned], bool]) -> None:
        """Nobody is told any more what comes of these.  What has not begun yet does not last."""
        for job in [job for job in self._jobs if which(job)]:
            self._forget(job)
            if job.order.verb == "start" and job.is_new:
                self._systemd.call("StopUnit", lambda reply: None, job.order.unit, "replace")

    def _forget(self, job: UnitJob) -> None:
        del self._jobs[job]
        job.deadline.cancel()

    def _end(self, job: UnitJob, status: int, text: str = "", *, timed_out: bool = False) -> None:
        if job in self._jobs:
            self._forget(job)
            job.answer(status, timed_out, text)

    def _ask(self, job: UnitJob) -> None:
        verb, unit = job.order
        if verb == "is-active":
            self._systemd.call("LoadUnit", lambda reply: self._loaded(job, reply), unit)
        else:
            self._systemd.call(CALLS[verb], lambda reply: self._accepted(job, reply), unit, "replace")

    def _loaded(self, job: UnitJob, reply: Reply) -> None:
        def got(state: Any) -> None:
            if state is not None:  # else it went away, and is asked again
                self._end(job, 0 if state in WELL else DOES_NOT_RUN, str(state))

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
        if reply.error and reply.error.rpartition(".")[2] not in AWAY:
            self._end(job, FAILED, reply.text)
        return bool(reply.error)

    def _finished(self, job: UnitJob, result: str) -> None:
        if result in DONE:
            self._end(job, 0)
            return

        def explained(why: str) -> None:
            also = f" ({why})" if why not in ("", "success") else ""
            self._end(job, FAILED, f"{result}{also}; journalctl -u {unit} says more")

        def loaded(reply: Reply) -> None:
            self._systemd.explain(unit, PATH if reply.error else reply.body[0], explained)

        unit = job.order.unit
        self._systemd.call("LoadUnit", loaded, unit)

    # See guard.systemd.User.

    def systemd_came(self) -> None:
        for job in self._jobs:
            job.path = ""
            self._ask(job)

    def systemd_lost(self, why: str) -> None:
        jobs, self._jobs = self._jobs, {}
        self._removed.clear()
        for job in jobs:
            job.deadline.cancel()
            job.otherwise()

    def systemd_says(self, signal: Signal) -> None:
        if signal.member != "JobRemoved":
            return
        _, path, _, result = signal.body
        job = next((job for job in self._jobs if job.path == path), None)
        if job is not None:
            self._finished(job, result)
        elif any(job.is_new for job in self._jobs):
            self._removed[path] = result
