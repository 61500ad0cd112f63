"""List the holders and waiters of locks."""

from __future__ import annotations

import time

from aisexec_tools.common.tables import print_table, shown
from libais import lck


def state_of(taken: lck.Taken) -> str:
    """Return "held", "waiting" or "orphan"."""
    return "waiting" if taken.waits else "orphan" if taken.left_behind else "held"


def print_locks(locks: lck.Handle) -> None:
    """Print a table of the holders and waiters of all locks."""
    rows = []
    for taken in locks.taken():
        since = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(taken.since))
        mode = taken.mode.name.lower()
        rows.append((shown(taken.name), mode, str(taken.node), str(taken.pid), state_of(taken), since))
    print_table(("lock", "mode", "node", "pid", "state", "since"), rows, "There are no locks.")
