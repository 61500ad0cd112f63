"""What has just been done under a lock, for lines of a crontab that all nodes have.

Cron begins a job on each node when that node's clock shows the time.  If the clocks differ, or the job is
short, the lock is free again when the next node comes.  So whoever runs it writes down what his clock showed,
in a checkpoint that all nodes share: who comes at the same time by his own clock comes for the same job.
"""

from __future__ import annotations

import contextlib
import hashlib
import time
from collections.abc import Iterator
from typing import Final

from libais import ckpt, cpg
from libais.errors import CsException, ExistError, NotExistError

NAME: Final = "aisexec-lck"
"""Of the checkpoint.  A section for each time that a job is begun: a node that is far behind comes for one of
the times before.  And one for each job with the last time, which is all that versions before 1.3.3 know."""

SAME_TIME: Final = 30.0
"""Seconds between two moments that cron means by the same minute; the next one is 60 away."""

KEPT: Final = 600.0
"""Seconds: so far may the nodes' clocks be apart."""

JOBS_MAX: Final = 16384

ATTRIBUTES: Final = ckpt.Attributes(
    max_sections=JOBS_MAX, max_section_size=64, max_section_id_size=32, retention_duration=2 * KEPT
)
"""The same in all versions: nodes with others could not open it."""


class Done:
    """A job, as this node sees it.  Where checkpoints cannot be had nothing is known, and it is run."""

    def __init__(self, lock: str, program: str, retry_for: float) -> None:
        """program: others may use the same lock for something else."""
        job = f"{lock}\0{program}".encode("utf-8", "surrogateescape")
        self._section = hashlib.blake2b(job, digest_size=16).digest()
        self._at = time.time()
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
        sections = (self._section, *(self._section_at(self._at + n * SAME_TIME) for n in (-1, 0, 1)))
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            return any(self._is_of_another(checkpoint, section) for section in sections)
        return False

    def _section_at(self, at: float) -> bytes:
        return b"%b%x" % (self._section, int(at // SAME_TIME))

    def _is_of_another(self, checkpoint: ckpt.Checkpoint, section: bytes) -> bool:
        try:
            node, at = checkpoint.read(section).split()
            return int(node) != self._node and abs(float(at) - self._at) < SAME_TIME
        except (NotExistError, ValueError):
            return False

    def note(self) -> None:
        """This node begins it."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            content = f"{self._node} {self._at:.3f}".encode()
            for section in (self._section, self._section_at(self._at)):
                try:
                    checkpoint.section_create(section, content, self._at + KEPT)
                except ExistError:
                    checkpoint.section_overwrite(section, content)
                    checkpoint.section_expiration_time_set(section, self._at + KEPT)

    def forget(self) -> None:
        """This node cannot do it; another one may."""
        with contextlib.suppress(CsException), self._checkpoint() as checkpoint:
            checkpoint.section_delete(self._section)
            checkpoint.section_delete(self._section_at(self._at))
