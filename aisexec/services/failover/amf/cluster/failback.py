"""The timers for the failback delay.

The delay is measured by the node to which the service will return, on that node's own clock.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Cluster, Unit
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import FailbackDue, Send
from aisexec.services.failover.amf.table.records import Failback

REPEAT_INTERVAL: Final = 1.0
"""Seconds after which `FailbackDue` is sent again, because a reload or a merge may have dropped it."""


class FailbackTimers:
    """Sends `FailbackDue` for each local unit that has been WAITING for its whole delay."""

    def __init__(self, context: Context, status: NodeStatus, send: Send) -> None:
        self._context = context
        self._status = status
        self._send = send
        self._cluster: Cluster | None = None
        self._units: list[tuple[Unit, float]] = []
        """The local units of `_cluster` that have a failback delay, each with that delay."""
        self._deadlines: dict[str, float] = {}
        """The time at which the delay of each waiting unit ends, by unit name."""
        self._alarm: Alarm | None = None

    def update(self) -> None:
        """Start and cancel delays as the table says, and send `FailbackDue` when a delay has ended."""
        table = self._status.table
        now = self._context.now
        if table.cluster is not self._cluster:
            self._cluster = cluster = table.cluster
            local = (unit for unit in cluster.units if unit.nodeid == self._status.nodeid)
            self._units = [(unit, delay) for unit in local if (delay := cluster.groups[unit.group].failback)]
        deadlines = {}
        for unit, delay in self._units:
            if table.units[unit.number].failback is Failback.WAITING:
                deadline = min(self._deadlines.get(unit.name, now + delay), now + delay)
                if deadline <= now and self._status.synchronised:
                    self._send(FailbackDue(unit.number))
                deadlines[unit.name] = deadline if deadline > now else now + REPEAT_INTERVAL
        if deadlines != self._deadlines:
            self._deadlines = deadlines
            self._set_alarm()

    def _set_alarm(self) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        if self._deadlines:
            seconds = max(min(self._deadlines.values()) - self._context.now, 0.001)
            self._alarm = self._context.call_later(seconds, self._on_alarm)

    def _on_alarm(self) -> None:
        self.update()
        self._set_alarm()
