"""Measures how long services were without an active unit, for the takeover statistics."""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.failover.amf.table.state import Table


class Outages:
    """The outage durations that this node has observed, except for services that an operator has stopped."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._since: dict[int, float] = {}
        self.lost_at: float | None = None
        """The time at which a node was lost, or None.

        The engine sets this when it releases the node or one of its units. The next `update` clears it, and
        measures the new outages from the loss instead of from the release.
        """
        self.last = 0.0
        self.longest = 0.0

    def clear(self) -> None:
        """Discard the outages in progress, because a reload has renumbered the instances."""
        self._since.clear()

    def update(self, table: Table) -> None:
        """Start timing each instance that has lost its active unit, and stop once it is active again."""
        begin = self._context.now if self.lost_at is None else self.lost_at
        self.lost_at = None
        for instance in table.handovers:
            if table.plan[instance]:
                self._since.setdefault(instance, begin)
        for instance in [one for one in self._since if one not in table.handovers or not table.plan[one]]:
            since = self._since.pop(instance)
            if instance not in table.handovers:
                self.last = self._context.now - since
                self.longest = max(self.longest, self.last)
