"""Takes a lock for a command, and decides whether this node runs a job that all nodes have started."""

from __future__ import annotations

import errno
import os
import shutil
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from aisexec_tools.common.lck_run import Command, GuardKilledError, LostError, forwarding_signals
from libais import lck
from libais.errors import TryAgainError

if TYPE_CHECKING:
    from aisexec_tools.common.lck_job import JobRecord

FAILED, TAKEN, NOT_FOUND, NOT_EXECUTABLE = 1, 75, 127, 126
"""Exit statuses. 75 is EX_TEMPFAIL from sysexits.h; 126 and 127 are as in a shell."""

CONNECT_TIMEOUT: Final = 10.0
"""Seconds to wait for a daemon that is still starting."""


class Job(NamedTuple):
    """A command, and how to take its lock."""

    name: str
    command: Sequence[str]
    no_wait: bool
    timeout: float | None
    shared: bool

    @property
    def is_for_one(self) -> bool:
        """True for a cron-style job that only one node should run."""
        return self.no_wait and not self.shared


class JobError(Exception):
    """The command was not run, or was stopped. `status` is the exit status for that."""

    def __init__(self, text: str, status: int = FAILED, *, is_routine: bool = False) -> None:
        super().__init__(text)
        self.status = status
        self._is_routine = is_routine

    @property
    def is_silent(self) -> bool:
        """True if another node has the job and there is no terminal, because cron would mail the reason."""
        return self._is_routine and not sys.stderr.isatty()


def run_job(locks: lck.Handle, job: Job, warn: Callable[[str], object]) -> int:
    """Run the job's command under its lock, and return its status as a shell would. Raise JobError."""
    if not job.is_for_one:
        return _run_job(locks, job, None, warn)
    from aisexec_tools.common.lck_job import JobRecord, RecordError  # imported late, because that is slow

    try:
        return _run_job(locks, job, JobRecord(job.name, job.command[0]), warn)
    except RecordError as error:
        raise JobError(f"{job.command[0]} was not run: {error}") from None


def _run_job(locks: lck.Handle, job: Job, done: JobRecord | None, warn: Callable[[str], object]) -> int:
    # A node that cannot read the record waits here, where it keeps no other node from taking the lock.
    if done is not None and done.ran_elsewhere():
        raise _ran_elsewhere(job)
    if done is not None and (problem := _why_not_executable(job.command[0])):
        raise _cannot_run(job.command[0], problem)  # fail before locking, so another node runs it
    timeout = 0.0 if job.no_wait else job.timeout
    take = locks.shared if job.shared else locks.exclusive
    try:
        lock = take(job.name, timeout)
    except lck.LockedError as error:
        raise JobError(str(error), TAKEN, is_routine=job.no_wait) from None
    except TryAgainError as error:
        # There is no quorum. The retries took a while, so another node may have run the job meanwhile.
        if done is None:
            raise JobError(str(error), TAKEN) from None
        if done.ran_elsewhere():
            raise _ran_elsewhere(job) from None
        # Status 75 would tell a cron job's wrapper that another node runs the job, but none may be.
        raise JobError(f"{job.command[0]} was not run: {error}") from None
    with lock:
        if done is None:
            return _run_command(job, locks, lock, lambda: None, warn)
        if done.ran_elsewhere():  # it may have run while we took the lock
            raise _ran_elsewhere(job)
        done.note()
        return _run_command(job, locks, lock, done.forget, warn)


def _why_not_executable(program: str) -> int:
    """Return the errno with which executing `program` is expected to fail, or 0."""
    if shutil.which(program):
        return 0
    return errno.EACCES if shutil.which(program, os.F_OK) else errno.ENOENT


def _cannot_run(program: str, error: int) -> JobError:
    status = NOT_FOUND if error == errno.ENOENT else NOT_EXECUTABLE
    return JobError(f"cannot run {program}: {os.strerror(error)}", status)


def _ran_elsewhere(job: Job) -> JobError:
    return JobError(f"another node has just run {job.command[0]}", TAKEN, is_routine=True)


def _run_command(
    job: Job,
    locks: lck.Handle,
    lock: lck.Lock,
    not_started: Callable[[], None],
    warn: Callable[[str], object],
) -> int:
    program = job.command[0]
    environment = os.environ | {"AISEXEC_LOCK_NUMBER": str(lock.number)}
    try:
        with forwarding_signals() as commands:
            commands.append(Command(job.command, environment, lock))
            status = commands[0].run()
    except OSError as error:
        not_started()
        raise _cannot_run(program, error.errno or errno.EIO) from None
    except LostError:
        locks.close()  # unlocking would block if the daemon hangs
        text = f"lock {job.name!r} was lost, so {program} was stopped; another node may run it now"
        raise JobError(text) from None
    except GuardKilledError:
        raise JobError(f"the guard process of {program} was killed, so {program} was stopped") from None
    if refused := commands[0].refused:
        warn(f"cannot stop processes that {program} started as another user: {refused}")
    return status if status >= 0 else 128 - status
