"""Measures how long services were without an active unit, for the takeover statistics."""

from __future__ import annotations

from aisexec.services.amf.table.state import Table
from aisexec.services.base import Context


class Outages:
    """The outage durations that this node has observed. Services that an operator has stopped are excluded.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._since: dict[int, float] = {}
        self.lost_at: float | None = None
        """The time when the node that the current message releases was lost. Its outages began then."""
        self.last = 0.0
        self.longest = 0.0

    def clear(self) -> None:
        """Discard the outages in progress, because a reload has renumbered the instances."""
        self._since.clear()

    def update(self, table: Table) -> None:
        """Start and finish outages according to the table's current handovers."""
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
