"""Records recent runs of a cron job in a checkpoint, so that other nodes skip it; see libais.lck._cron."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from typing import Final

from libais import ckpt, cpg
from libais.errors import CheckpointLostError, CsException, ExistError, TryAgainError
from libais.lck._cron import KEPT, Job

NAME: Final = "aisexec-lck"
"""The name of the checkpoint that holds the records."""

JOBS_MAX: Final = 16384

ATTRIBUTES: Final = ckpt.Attributes(
    max_sections=JOBS_MAX, max_section_size=64, max_section_id_size=32, retention_duration=2 * KEPT
)
"""The checkpoint's attributes. They must never change, or nodes of another version could not open it."""


class JobRecord:
    """The cluster's record of one run of a job. If checkpoints are unavailable, the job counts as not run."""

    def __init__(self, lock: str, program: str, retry_for: float) -> None:
        self._job = Job(lock, program, time.time())
        self._retry_for = retry_for
        self._node = 0
        self.read_error: CsException | None = None
        """Set if the last `ran_elsewhere` could not read records that another node may have."""

    @contextlib.contextmanager
    def _checkpoint(self) -> Iterator[ckpt.Checkpoint]:
        with ckpt.Handle(retry_for=self._retry_for) as handle:
            if not self._node:
                with cpg.Handle(retry_for=self._retry_for) as groups:
                    self._node = groups.local_get()
            yield handle.open(NAME, ATTRIBUTES)

    def ran_elsewhere(self) -> bool:
        """Return True if another node has started this job at about the same time."""
        self.read_error = None
        try:
            with self._checkpoint() as checkpoint:
                records = ckpt.Mapping(checkpoint).snapshot(self._job.to_read)
        except CsException as error:
            if isinstance(error, TryAgainError | CheckpointLostError):
                self.read_error = error
            return False
        return any(self._job.was_run_elsewhere(record, self._node) for _, record in records)

    def note(self) -> None:
        """Record that this node is starting the job."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            content, until = self._job.note(self._node), self._job.at + KEPT
            for section in self._job.to_write:
                try:
                    checkpoint.section_create(section, content, until)
                except ExistError:
                    checkpoint.section_overwrite(section, content)
                    checkpoint.section_expiration_time_set(section, until)

    def forget(self) -> None:
        """Delete this node's record after a failed start, so that another node can run the job."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            for section in self._job.to_write:
                checkpoint.section_delete(section)
