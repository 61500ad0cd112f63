"""Collects acknowledgements of the notifications that precede a replica's start, stop or role change."""

from __future__ import annotations

from collections.abc import Collection

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.drivers.dispatcher import Dispatcher, TimerFired
from aisexec.services.failover.amf.table.state import Table


class AgentNotifier:
    """Lets a unit continue once the OCF agents of all reachable replicas have run their notify action."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._awaited: dict[int, set[int]] = {}
        """The nodes that have not acknowledged yet, by request number."""

    def expect(self, request: int, table: Table, unit: Unit) -> None:
        """Wait for an acknowledgement from every member that hosts a unit of the same group."""
        units = table.cluster.groups[unit.group].units
        self._awaited[request] = {table.cluster.units[number].nodeid for number in units} & table.present

    def on_acknowledged(self, nodeid: int, request: int) -> None:
        """Record a node's acknowledgement of a notification."""
        if request in self._awaited:
            self._awaited[request].discard(nodeid)
            self._resume_completed()

    def on_membership(self, members: Collection[int]) -> None:
        """Stop waiting for nodes that have left the ring."""
        for awaited in self._awaited.values():
            awaited.intersection_update(members)
        self._resume_completed()

    def _resume_completed(self) -> None:
        for request in [request for request, awaited in self._awaited.items() if not awaited]:
            del self._awaited[request]
            # A `TimerFired` event resumes the waiting unit, just as the request's timeout would.
            self._dispatcher.dispatch(TimerFired(request))
