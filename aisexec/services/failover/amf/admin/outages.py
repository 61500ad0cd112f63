"""Measures how long services were down, for the takeover statistics and for the status."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.base.service import Context
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.health.service_stopped import is_stopped_on_purpose
from aisexec.services.failover.amf.health.state_times import StateTimes
from aisexec.services.failover.amf.messages import AmfMessage, Hello, UnitReport
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Presence


class Outages:
    """The outage durations that this node has observed, except for services that an operator has stopped."""

    def __init__(self, context: Context, status: NodeStatus, state_times: StateTimes) -> None:
        self._state_times = state_times
        self._status = status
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
        status = self._status
        names = {instance.name for instance in status.table.cluster.instances}
        status.down_since = {name: time for name, time in status.down_since.items() if name in names}
        self._state_times.on_reload(status.table.cluster.instances)

    def update(
        self, message: AmfMessage, time: int, changed_units: Iterable[int], scheduled_groups: Iterable[int]
    ) -> None:
        """Start timing each instance that has lost its active unit, and stop once it is active again."""
        table = self._status.table
        begin = self._context.now if self.lost_at is None else self.lost_at
        self.lost_at = None
        if isinstance(message, Hello):  # a new ring may have another table
            changed_units = range(len(table.units))
        elif isinstance(message, UnitReport):
            changed_units = (*changed_units, message.unit)
        groups = {table.cluster.units[unit].group for unit in changed_units if unit < len(table.units)}
        self._update_down_since(groups, round(time / 1e9 - (self._context.now - begin), 3))
        for group in groups.union(scheduled_groups):
            for instance in table.cluster.groups[group].instances:
                self._time_handover(instance, begin)

    def _time_handover(self, instance: int, begin: float) -> None:
        table = self._status.table
        if instance in table.handovers and table.plan[instance]:
            self._since.setdefault(instance, begin)
        elif (since := self._since.pop(instance, None)) is not None and instance not in table.handovers:
            self.last = self._context.now - since
            self.longest = max(self.longest, self.last)

    def _update_down_since(self, groups: Iterable[int], time: float) -> None:
        """Remember when each outage began until the service works again, even if some starts fail."""
        table = self._status.table
        down_since = self._status.down_since
        for number in (number for group in groups for number in table.cluster.groups[group].instances):
            instance = table.cluster.instances[number]
            works = any(_works(table, unit) for unit in table.actives(number))
            self._state_times.on_changed(instance, time, ends_outage=works and instance.name in down_since)
            if works or is_stopped_on_purpose(table, instance):
                down_since.pop(instance.name, None)
            else:
                down_since.setdefault(instance.name, time)


def _works(table: Table, unit: int) -> bool:
    has_failed = unit in table.troubles and table.troubles[unit].has_failed
    return not has_failed and table.units[unit].presence is not Presence.RESTARTING
