"""Detects that another node has already run the same cron job.  This module does no I/O.

Cron starts a job on each node by that node's clock.  If the clocks differ or the job is short, the lock is
free again when the next node starts.  So the node that runs the job records its clock reading in a shared
checkpoint, and a node that starts at the same time by its own clock is running the same occurrence.

Each occurrence has its own section, because a node with a slow clock may start an earlier one.
"""

from __future__ import annotations

import hashlib
from typing import Final

SAME_TIME: Final = 30.0
"""Start times less than this many seconds apart are the same occurrence.  Cron's interval is 60 s."""

KEPT: Final = 600.0
"""The seconds for which a record is kept, which is also the clock skew that is tolerated."""


class Job:
    """One start of a cron job on this node, with the ids of the sections to read and write for it."""

    def __init__(self, lock: str, program: str, at: float) -> None:
        """Identify the job by lock and program, since jobs may share a lock.  `at` is a time.time() value."""
        name = f"{lock}\0{program}".encode("utf-8", "surrogateescape")
        job = hashlib.blake2b(name, digest_size=16).digest()
        before, now, behind = (b"%b%x" % (job, int(at // SAME_TIME) + step) for step in (-1, 0, 1))
        self.at = at
        self.to_read = before, now, behind
        self.section = now

    def note(self, nodeid: int) -> bytes:
        """Return the record that the node writes when it starts the job."""
        return f"{nodeid} {self.at:.3f}".encode()

    def was_run_elsewhere(self, note: bytes, nodeid: int) -> bool:
        """Return whether `note` shows that another node has started this occurrence."""
        try:
            node, at = note.split()
            return int(node) != nodeid and abs(float(at) - self.at) < SAME_TIME
        except ValueError:
            return False
