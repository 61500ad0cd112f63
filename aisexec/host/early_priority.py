"""Raises the daemon's priority before its imports, so that it restarts within its lease on a busy machine.

The start takes a second of CPU time, which a few busy programs can stretch beyond the lease. It uses no
real-time priority: that would starve the services meanwhile, and the configuration may forbid it.
"""

from __future__ import annotations

import os
from contextlib import suppress

NICE_MAX_PRIORITY = -20


def raise_priority() -> int:
    """Take the highest ordinary priority if that is permitted, and return the previous nice value."""
    previous = os.getpriority(os.PRIO_PROCESS, 0)
    with suppress(OSError):  # `apply_scheduling` warns if the configured priority is refused, too
        os.setpriority(os.PRIO_PROCESS, 0, NICE_MAX_PRIORITY)
    return previous
