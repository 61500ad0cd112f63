"""Writes the attributes of table/positions.py. None of them changes with each query."""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.cluster.position_reports import PositionReports
from aisexec.services.failover.amf.messages import RestoreAttribute
from aisexec.services.failover.amf.positions import MARIADB, Order
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.elections import compare
from aisexec.services.failover.amf.table.positions import (
    StalePosition,
    followed_key,
    reported,
    stale_key,
    stale_position,
)


class StoredPositions:
    """Stores the run in which a local replica has followed, and the positions that a local primary drops."""

    def __init__(self, local: LocalUnits, positions: PositionReports) -> None:
        self._local = local
        self._host = local.host
        self._positions = positions
        self._asked_at: dict[AttributeKey, float] = {}
        """For each stale replica whose position is due, when the primary was asked for its own."""
        self._stored_for: dict[AttributeKey, str] = {}
        """For each stale replica, the report from which this daemon has stored its position."""

    def update(self, group: Group) -> None:
        """Send the changes that are due."""
        table = self._host.table
        own = table.ties.units.get((group.number, self._host.context.nodeid))
        local = None if own is None else self._local.runners[own.number].unit
        if own is None or local is None or local.position.database is None:
            return
        state = local.position.state
        if state is not None and (state.is_following or state.is_writable):
            self._set(followed_key(table, own), state.run)
        if local.position.database is not MARIADB:
            return
        record = table.replica_record(group)
        is_author = table.chooses_primary(group) and record.primary == own.nodeid and local.is_own_primary
        for unit in (table.cluster.units[number] for number in group.units):
            key = stale_key(table, unit)
            if is_author and unit.nodeid not in record.current:
                self._store(local, unit, key)
                continue
            self._asked_at.pop(key, None)
            self._stored_for.pop(key, None)
            if is_author:
                self._set(key, None)

    def _store(self, primary: LocalUnit, unit: Unit, key: AttributeKey) -> None:
        """Store a replica's position when it has become stale, and again when its reports have ended."""
        table = self._host.table
        last = self._positions.last_known(unit)
        received = "" if last is None else last.received
        has_ended = last is not None and reported(table, unit) is None
        has_news = has_ended and received != self._stored_for.get(key)
        if stale_position(table, unit) is not None and not has_news:
            self._asked_at.pop(key, None)
            return
        if key not in self._asked_at:
            self._asked_at[key] = self._host.context.now
            primary.position.refresh()
        state, began_at, _ = primary.position.answer
        if state is None or began_at < self._asked_at[key] or self._is_in_flight(key):
            return
        del self._asked_at[key]
        self._stored_for[key] = received
        at_least = received
        if compare(received, state.applied) is Order.AHEAD:
            # The promotion of this primary has given up what it lacks, such as the last writes of a lost one.
            at_least = state.applied
        self._set(key, StalePosition(at_least, state.applied).text)

    def _is_in_flight(self, key: AttributeKey) -> bool:
        return self._host.reports.in_flight(key) is not None

    def _set(self, key: AttributeKey, value: str | None) -> None:
        attributes = self._host.table.attributes
        if attributes.value(key) == value or not attributes.has_room(key) or self._is_in_flight(key):
            return
        time = max(self._host.context.wall_time, attributes[key].time + 1 if key in attributes else 0)
        self._host.reports.send(key, RestoreAttribute(*key, value, time))
