"""How nodes know that a line of their crontabs has just been done by another one: pure.

Cron begins a job on each node when that node's clock shows the time.  If the clocks differ, or the job is
short, the lock is free again when the next node comes.  So whoever runs it writes down what his clock showed,
in a checkpoint that all nodes share: who comes at the same time by his own clock comes for the same job.

There is a section for each time that a job is begun: a node that is far behind comes for one of the times
before.  And one for each job with the last time, which is all that versions before 1.3.3 know.
"""

from __future__ import annotations

import hashlib
from typing import Final

SAME_TIME: Final = 30.0
"""Seconds between two moments that cron means by the same minute; the next one is 60 away."""

KEPT: Final = 600.0
"""Seconds: so far may the nodes' clocks be apart."""


class Job:
    """As one node comes for it."""

    def __init__(self, lock: str, program: str, at: float) -> None:
        """program: others may use the same lock for something else.  at: seconds since 1970."""
        name = f"{lock}\0{program}".encode("utf-8", "surrogateescape")
        last = hashlib.blake2b(name, digest_size=16).digest()
        before, now, behind = (b"%b%x" % (last, int(at // SAME_TIME) + step) for step in (-1, 0, 1))
        self.at = at
        self.to_read = last, before, now, behind
        self.to_write = last, now

    def note(self, nodeid: int) -> bytes:
        """What who begins it writes."""
        return f"{nodeid} {self.at:.3f}".encode()

    def is_of_another(self, note: bytes, nodeid: int) -> bool:
        """Does this say that another node has begun it at the same time?"""
        try:
            node, at = note.split()
            return int(node) != nodeid and abs(float(at) - self.at) < SAME_TIME
        except ValueError:
            return False
