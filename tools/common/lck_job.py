"""Records recent runs of a cron job in a checkpoint, so that other nodes skip it; see libais.lck._cron.

If the program has a wrong `#!` line on one node, only a node whose cron fires later runs it instead.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import Final, TypeVar

from aisexec_ipc import cron_record, deadline
from libais import ckpt, cpg
from libais.errors import CheckpointLostError, CsException, ExistError, TimedOutError, TryAgainError
from libais.lck._cron import KEPT, Job
from libais.limits import ANSWER_MARGIN

T = TypeVar("T")

ATTRIBUTES: Final = ckpt.Attributes(
    max_sections=cron_record.JOBS_MAX,
    max_section_size=cron_record.RECORD_BYTES_MAX,
    max_section_id_size=cron_record.ID_BYTES_MAX,
    retention_duration=cron_record.RETENTION,
)
assert cron_record.RETENTION >= 2 * KEPT

RECORD_TIMEOUT: Final = 60.0
"""The seconds for which a read or a write of the record is repeated."""

ATTEMPT_TIME: Final = 5.0
"""The seconds for which the library repeats one call."""

RETRY_PAUSE: Final = 0.2


class RecordError(Exception):
    """The record could not be read or written, so the job must not run. The text says why."""


class JobRecord:
    """The cluster's record of one run of a job."""

    def __init__(self, lock: str, program: str) -> None:
        self._job = Job(lock, program, time.time())
        self._node = 0

    def ran_elsewhere(self) -> bool:
        """Return True if another node has started this job at about the same time. Raises RecordError."""
        records = self._use("read", lambda opened: ckpt.Mapping(opened).snapshot(self._job.to_read))
        return any(self._job.was_run_elsewhere(record, self._node) for _, record in records)

    def note(self) -> None:
        """Record that this node is starting the job. Raises RecordError."""
        try:
            self._use("write", self._write)
        except RecordError:
            self.forget()  # a write that has failed may still have taken effect
            raise

    def forget(self) -> None:
        """Try to delete this node's record after a failed start, so that another node can run the job."""
        with contextlib.suppress(RecordError):
            self._use("delete", self._delete, ATTEMPT_TIME)

    def _write(self, checkpoint: ckpt.Checkpoint) -> None:
        section, content, until = self._job.section, self._job.note(self._node), self._job.at + KEPT
        try:
            checkpoint.section_create(section, content, until)
        except ExistError:
            checkpoint.section_overwrite(section, content)
            checkpoint.section_expiration_time_set(section, until)

    def _delete(self, checkpoint: ckpt.Checkpoint) -> None:
        section, own = self._job.section, self._job.note(self._node)
        if any(record == own for _, record in ckpt.Mapping(checkpoint).snapshot([section])):
            checkpoint.section_delete(section)

    def _use(self, verb: str, action: Callable[[ckpt.Checkpoint], T], seconds: float | None = None) -> T:
        """Run an action on the checkpoint, and repeat it for `seconds` while its error may pass."""
        seconds = RECORD_TIMEOUT if seconds is None else seconds
        end, limit = time.monotonic() + seconds, deadline.Deadline(seconds + ANSWER_MARGIN)
        what, reason = f"cannot {verb} the record of its runs", "the daemon does not answer"
        try:
            with limit:
                while (left := end - time.monotonic()) > 0:
                    try:
                        return self._attempt(action, min(left, ATTEMPT_TIME))
                    except (TryAgainError, TimedOutError, CheckpointLostError) as error:
                        reason = str(error)
                    time.sleep(RETRY_PAUSE)
        except CsException as error:
            raise RecordError(f"{what}: {error}") from None
        except deadline.Expired as expired:
            if expired.deadline is not limit:
                raise
        raise RecordError(f"{what} within {seconds:g} s: {reason}")

    def _attempt(self, action: Callable[[ckpt.Checkpoint], T], retry_for: float) -> T:
        if not self._node:
            with cpg.Handle(retry_for=retry_for) as groups:
                self._node = groups.local_get()
        with ckpt.Handle(retry_for=retry_for) as handle:
            return action(handle.open(cron_record.NAME, ATTRIBUTES))
