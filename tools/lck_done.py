"""What has just been done under a lock, for lines of a crontab that all nodes have: see aisexec_ipc.jobs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from typing import Final

from aisexec_ipc.jobs import KEPT, Job
from libais import ckpt, cpg
from libais.errors import CsException, ExistError, NotExistError

NAME: Final = "aisexec-lck"
"""Of the checkpoint."""

JOBS_MAX: Final = 16384

ATTRIBUTES: Final = ckpt.Attributes(
    max_sections=JOBS_MAX, max_section_size=64, max_section_id_size=32, retention_duration=2 * KEPT
)
"""The same in all versions: nodes with others could not open it."""


class Done:
    """A job, as this node sees it.  Where checkpoints cannot be had nothing is known, and it is run."""

    def __init__(self, lock: str, program: str, retry_for: float) -> None:
        self._job = Job(lock, program, time.time())
        self._retry_for = retry_for
        self._node = 0

    @contextlib.contextmanager
    def _checkpoint(self) -> Iterator[ckpt.Checkpoint]:
        with ckpt.Handle(retry_for=self._retry_for) as handle:
            if not self._node:
                with cpg.Handle(retry_for=self._retry_for) as groups:
                    self._node = groups.local_get()
            yield handle.open(NAME, ATTRIBUTES)

    def elsewhere(self) -> bool:
        """Another node has begun it at the same time."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            return any(self._is_of_another(checkpoint, section) for section in self._job.to_read)
        return False

    def _is_of_another(self, checkpoint: ckpt.Checkpoint, section: bytes) -> bool:
        try:
            return self._job.is_of_another(checkpoint.read(section), self._node)
        except NotExistError:
            return False

    def note(self) -> None:
        """This node begins it."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            content, until = self._job.note(self._node), self._job.at + KEPT
            for section in self._job.to_write:
                try:
                    checkpoint.section_create(section, content, until)
                except ExistError:
                    checkpoint.section_overwrite(section, content)
                    checkpoint.section_expiration_time_set(section, until)

    def forget(self) -> None:
        """This node cannot do it; another one may."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            for section in self._job.to_write:
                checkpoint.section_delete(section)
