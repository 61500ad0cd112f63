"""The notifications that OCF agents get before and after a replica's start, stop or role change.

A notification is identified by its sender and request number, because a reload renumbers the units.
"""

from __future__ import annotations

from collections.abc import Collection

from aisexec.services.failover.amf.drivers.dispatcher import Dispatcher, TimerFired
from aisexec.services.failover.amf.limits import NOTIFICATIONS_REMEMBERED_MAX
from aisexec.services.failover.amf.messages import AgentNotified, NotifyAgents
from aisexec.services.failover.amf.reports import Current, Reports
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.structure import NamedTuple


class _Request(NamedTuple):
    notification: Current
    awaited: set[int]
    """The nodes that have not acknowledged yet."""


class AgentNotifier:
    """Lets a unit continue once the agents of all reachable replicas have run their notify action once."""

    def __init__(self, dispatcher: Dispatcher, reports: Reports, table: Table) -> None:
        self._dispatcher = dispatcher
        self._reports = reports
        self._table = table
        self._requests: dict[int, _Request] = {}
        self._has_finished: dict[tuple[int, int], bool] = {}
        """For the latest notifications, by sender and request number: whether the action here has ended."""

    # The node whose replica acts.

    def announce(self, request: int, units: Collection[int], notification: Current) -> None:
        """Send a notification, and wait for an acknowledgement from each member that hosts one of `units`."""
        nodes = {self._table.cluster.units[number].nodeid for number in units}
        self._requests[request] = _Request(notification, nodes & self._table.present)
        self._reports.post(NotifyAgents, notification)

    def end_request(self, request: int) -> None:
        """Forget a request that has been acknowledged, has timed out or has been cancelled."""
        del self._requests[request]

    def on_acknowledged(self, nodeid: int, request: int) -> None:
        """Record a node's acknowledgement of one of this node's notifications."""
        if request in self._requests:
            awaited = self._requests[request].awaited
            awaited.discard(nodeid)
            if not awaited:
                # A `TimerFired` event resumes the waiting unit, just as the request's timeout would.
                self._dispatcher.dispatch(TimerFired(request))

    def on_new_table(self, table: Table, *, repeats: bool = False) -> None:
        """Stop waiting for nodes that have left, and on behalf of units that a reload has removed.

        `repeats` sends the open notifications again, for members that may have missed them.
        """
        self._table = table
        for request, (notification, awaited) in self._requests.items():
            awaited.intersection_update(table.present)
            if not awaited or notification() is None:
                self._dispatcher.set_timeout(request, 0.0)
            elif repeats:
                self._reports.post(NotifyAgents, notification)

    # Every node.

    def accept(self, sender: int, request: int) -> bool:
        """Return True if a notification is new. Acknowledge a repeated one again if its action has ended."""
        if (sender, request) in self._has_finished:
            if self._has_finished[sender, request]:
                self.acknowledge(sender, request)
            return False
        if request:
            self._has_finished[sender, request] = False
            if len(self._has_finished) > NOTIFICATIONS_REMEMBERED_MAX:
                del self._has_finished[next(iter(self._has_finished))]
        return True

    def acknowledge(self, sender: int, request: int) -> None:
        """Report that the notify action has ended, if the notification's sender waits for that."""

        def current() -> AgentNotified | None:
            units = (unit for unit in self._table.cluster.units if unit.nodeid == sender)
            return next((AgentNotified(unit.number, request) for unit in units), None)

        if (sender, request) in self._has_finished:
            self._has_finished[sender, request] = True
        if request:
            self._reports.post(AgentNotified, current)
