"""The length of a lease; see aisexec.services.base.lease.

A `totem.lease` below `token` + `consensus` + 1 second is raised to that sum, with a warning.
<!-- promise: lease-raised -->
"""

from __future__ import annotations

from typing import Final

SPARE: Final = 1.0
"""Seconds by which a lease exceeds the time that a new ring takes to form."""

STOPPING: Final = 1.0
"""Seconds that a client or service gets to stop after its node's lease has expired."""

DRIFT: Final = 0.11
"""The fraction by which one node's clock may run faster than another's. chrony slews one by up to 8.3 %."""

DRIFT_COVERED: Final = 2.0
"""Seconds of a lease whose drift fits into STOPPING, of which killing a client takes 0.7 s."""


def lease_length(token: float, consensus: float, separate: float = 0.0) -> float:
    """Return the lease length for Totem's timeouts and `totem.lease`, all in seconds.

    The members must keep their leases while they form a ring, so a separate lease can only be longer.
    """
    return max(token + consensus + SPARE, separate)


def with_drift(seconds: float) -> float:
    """Return how long a node waits for a time that another node counts on its own clock."""
    return seconds * (1 + DRIFT)


def takeover_time(lease: float) -> float:
    """Return the seconds after which a lease has expired and its clients have stopped, on any clock."""
    return lease + STOPPING + DRIFT * max(0.0, lease - DRIFT_COVERED)
