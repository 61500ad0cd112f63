"""Limits of the lock service.

The `lck` section of corosync.conf limits only this node's clients. Limits on the replicated table must be
equal on all nodes, so they are constants.
"""

from __future__ import annotations

from typing import Final

from aisexec.icmap import Icmap
from aisexec_ipc.structure import NamedTuple

LCK_OPENS_MAX: Final = 1_048_576
"""Maximum number of open resource handles in the whole cluster."""

LCK_IDLE_NAMES_MAX: Final = 131_072
"""Number of open resources without a lock or a waiter at which local clients cannot create another.

A higher `lck.resources` raises it. A node that joins must receive all of them before the ring serves again.
"""

LCK_LOCKS_MAX: Final = 1_048_576
"""Maximum number of held and waiting locks in the whole cluster."""

LCK_UNSENT_MAX: Final = 65_536
"""Number of unsent messages at which clients get TRY_AGAIN."""

LCK_UNSENT_BYTES_MAX: Final = 32 * 1024 * 1024
"""Total size of unsent messages at which clients get TRY_AGAIN."""

LCK_CALLS_MAX: Final = 1024
"""Maximum number of lock calls per connection that are waiting or have an uncollected result."""

LCK_HOLDINGS_PER_MESSAGE: Final = 128
"""Number of resources in one report of held locks. A node sends as many reports as it needs."""

LCK_REPORTED_MAX: Final = 262_144
"""Maximum number of free resources that one node reports in one ring. Others wait for the absent nodes."""

LCK_DOUBTS_MAX: Final = 262_144
"""Maximum number of resources in doubt. Beyond it, all free resources wait for the absent nodes."""

LCK_NUMBERS: Final = 1000
"""Number of fencing tokens reserved with each grant, for use by the fast path in `relocks`."""

LCK_CYCLE_STEPS_MAX: Final = 10_000
"""Maximum number of locks that deadlock detection visits. Larger deadlocks end only by timeout."""

LCK_LISTED_MAX: Final = 128
"""Maximum number of locks in one response to LIST."""


class Limits(NamedTuple):
    """The configurable limits. Each field is named after its key in the `lck` section."""

    resources: int = 16_384
    """Local clients cannot create a resource once the cluster has this many with a lock or a waiter."""
    locks: int = 65_536
    """Local lock requests are refused once the cluster has this many held and waiting locks."""
    opens: int = 1024
    """Maximum number of resources that one connection may have open."""
    fair_ms: int = 1000
    """Milliseconds after which a waiting request takes priority over all newer ones."""
    deadlock_ms: int = 500
    """Milliseconds before a deadlock is reported, if a holder was notified and may still release its lock."""


def read_limits(map: Icmap) -> Limits:
    """Return the limits from the `lck.*` keys of the configuration map."""
    return Limits(*(map.number(f"lck.{name}", value) for name, value in Limits()._asdict().items()))
