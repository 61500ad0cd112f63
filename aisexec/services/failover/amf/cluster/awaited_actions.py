"""Finds the running actions that must end before the scheduler takes a node's roles away."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, STANDBY
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.engine import History
from aisexec.services.history.entries import Running
from aisexec_ipc.layouts.amf import Presence


def waits_for_scheduler(table: Table, unit: Unit) -> bool:
    """Return True if a unit that has to go is not giving up its role yet."""
    assignments = table.unit_assignments[unit.number].values()
    return any(has.done or has.role in (ACTIVE, STANDBY) for has in assignments)


def units_ahead(table: Table, nodeid: int) -> Iterator[Unit]:
    """Yield the units that are giving up a role, and for which a unit of the node may be waiting.

    A service waits for those that run `after` it, and a replica for its primary.
    """
    units = table.cluster.units
    due = [unit.group for unit in units if unit.nodeid == nodeid and waits_for_scheduler(table, unit)]
    seen = set[int]()
    while due:
        if (group := due.pop()) in seen:
            continue
        seen.add(group)
        due += table.ties.dependents.get(group, ())
        for number in table.cluster.groups[group].units:
            assignments = table.unit_assignments[number].values()
            is_quiescing = any(has.may_be_active and has.role is not ACTIVE for has in assignments)
            is_stopping_here = units[number].nodeid == nodeid and any(has.role is NONE for has in assignments)
            if is_quiescing or is_stopping_here:
                yield units[number]


def has_failed_to_stop(table: Table, unit: Unit) -> bool:
    return table.units[unit.number].presence is Presence.TERMINATION_FAILED


def awaited_actions(table: Table, history: History, nodeid: int) -> Iterator[tuple[Unit, Running]]:
    """Yield the slow actions of `units_ahead`, and the notifications that those wait for."""
    for ahead in units_ahead(table, nodeid):
        if has_failed_to_stop(table, ahead):
            continue
        for number in table.cluster.groups[ahead.group].units:
            unit = table.cluster.units[number]
            for running in history.running.get(unit.nodeid, ()):
                if running.unit == unit.name and (unit is ahead or running.action == "notify"):
                    yield unit, running
