"""The length of a lease; see aisexec.services.lease."""

from __future__ import annotations

from typing import Final

SPARE: Final = 1.0
"""Seconds by which a lease exceeds the time that a new ring takes to form."""

STOPPING: Final = 1.0
"""Seconds that a client or service gets to stop after its node's lease has expired."""

UNCONFIRMED_MAX_MS: Final = 3200
"""The longest lease that a node uses before other disks have recorded it: that of a token timeout of 1 s.

All nodes must have the same value (the ledger's rule UNCONFIRMED).
"""


def lease_length(token: float, consensus: float) -> float:
    """Return the lease length for Totem's token and consensus timeouts, all in seconds."""
    return token + consensus + SPARE
