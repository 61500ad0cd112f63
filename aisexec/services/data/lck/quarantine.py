"""Quarantines the resources whose holders a merge has dropped, because those clients need time to stop.

The table still grants a quarantined resource to the next waiter, because the table must stay identical on all
nodes. The waiter's own node then delays telling its client.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from aisexec.config.types.lease_length import STOPPING
from aisexec.services.data.lck.table import Lock, Table


class Quarantine:
    """This node's record of the resources whose grants must be held back from clients."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._stopping_until: dict[bytes, float] = {}
        """For each resource whose holder a merge has dropped, the time until which it may still be in use."""

    def on_merge(self, dropped: Iterable[bytes]) -> None:
        """Quarantine the resources on which a merge has dropped a member's lock."""
        self._stopping_until.update(dict.fromkeys(dropped, math.inf))

    def on_synchronised(self, now: float) -> None:
        """Start the grace period for clients whose locks a merge has dropped."""
        stopping = self._stopping_until.items()
        self._stopping_until = {name: min(until, now + STOPPING) for name, until in stopping if until > now}

    @property
    def stops_at(self) -> float:
        """The time until which a client on any node may still be using a lock that a merge has dropped."""
        return max(self._stopping_until.values(), default=-math.inf)

    def withholds(self, lock: Lock, now: float) -> bool:
        """Return True if the grant of `lock` must still be held back from its client."""
        resource = self._table.locks.get(lock.key) if self._stopping_until else None
        return resource is not None and now < self._stopping_until.get(resource.name, now)
