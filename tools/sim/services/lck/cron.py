"""Simulates a cron job: the calls that `aisctl lock run --no-wait` makes to the lock and checkpoint services.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Protocol, cast

from aisexec_ipc import cron_record
from aisexec_ipc.layouts.lck import LckStatus
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.programs.program import Program, Recorder
from aisexec_tools.sim.services.ckpt.program import FOREVER, CkptProgram
from libais.lck._cron import Job

Result = tuple[Any, ...]
Calls = Generator[None, Result, bool]

OTHER_CONNECTION = 100_000
"""Offset added to the client's pid to identify its checkpoint connection."""


class Locker(Protocol):
    """The part of the simulated lock client that a cron job uses."""

    recorder: Recorder
    incarnation: Incarnation
    pid: int
    then: Callable[[Result], None] | None

    def want_try(self, mode: str) -> None: ...
    def want_close(self) -> None: ...
    def record_event(self, event: str, *content: Any) -> None: ...


def begin_job(locker: Locker, minute: int) -> None:
    """Start the job scheduled for `minute`. The client records a "job" event if it gets to run it, and
    a "job skipped" event otherwise.
    """

    def begin(program: Program) -> None:
        notes = cast("CkptProgram", program)
        calls, began = _run(locker, notes, minute), locker.recorder.now

        def resume(result: Result) -> None:
            try:
                calls.send(result)
            except StopIteration as end:
                if not end.value:
                    locker.record_event("job skipped", minute, began)
                locker.then = notes.then = None
                locker.want_close()

        locker.then = notes.then = resume
        next(calls)

    locker.recorder.connect(locker.incarnation[0], locker.pid + OTHER_CONNECTION, CkptProgram.service, begin)


def _run(locker: Locker, notes: CkptProgram, minute: int) -> Calls:
    job, nodeid = (
        Job("report", "/bin/report", 60.0 * minute + locker.incarnation[0] % 10),
        locker.incarnation[0],
    )
    notes.want_open(cron_record.NAME, FOREVER)
    yield
    if (yield from _is_done(job, notes, nodeid)):
        return False
    locker.want_try("exclusive")
    if (yield)[:1] != (LckStatus.GRANTED,) or (yield from _is_done(job, notes, nodeid)):
        return False
    notes.note(job.section, job.note(nodeid))
    yield
    locker.record_event("job", minute)
    return True


def _is_done(job: Job, notes: CkptProgram, nodeid: int) -> Calls:
    for section in job.to_read:
        notes.look_up(section)
        if any(job.was_run_elsewhere(note, nodeid) for note in (yield)):
            return True
    return False
