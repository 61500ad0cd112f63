"""Finds the services and the running actions for which a node's shutdown waits."""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, STANDBY
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.engine import History
from aisexec.services.history.entries import Running
from aisexec_ipc.layouts.amf import Presence

_ALIVE: Final = (Presence.INSTANTIATING, Presence.INSTANTIATED, Presence.RESTARTING, Presence.TERMINATING)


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


# A shutdown that takes quorum away. `failing` are the members that have reported a failed stop.


def _remaining_units(table: Table) -> Iterator[Unit]:
    """Yield the units that have yet to stop, and are able to."""
    for unit in table.cluster.units:
        # An SA-aware program also runs without an assignment.
        is_instantiated = unit.is_sa_aware and unit.nodeid and table.units[unit.number].presence in _ALIVE
        if (table.unit_assignments[unit.number] or is_instantiated) and table.can_stop(unit):
            yield unit


def _nodes_with_leftovers(table: Table, failing: Container[int]) -> set[int]:
    members = table.leftover_nodes & table.present
    return {nodeid for nodeid in members if nodeid not in failing and not table.is_in_maintenance(nodeid)}


def nodes_with_services(table: Table, failing: Container[int]) -> Iterator[int]:
    """Yield a member for each unit or leftover that has yet to stop, and is able to."""
    for unit in _remaining_units(table):
        yield from table.hosts(unit)
    yield from _nodes_with_leftovers(table, failing)


def callback_time(table: Table) -> float:
    """Return the most seconds that the callbacks of one such stop may take. No member reports them."""
    each = ([step.times for step in unit.components if step.aware] for unit in _remaining_units(table))
    return max((sum(one.set_role + one.remove_role + one.end for one in times) for times in each), default=0)


def last_actions(table: Table, history: History, failing: Container[int]) -> Iterator[tuple[int, Running]]:
    """Yield the slow actions on which those stops depend, each after its node.

    The retries of a failed stop are left out, because they have no end.
    """
    units = table.cluster.units
    groups = {unit.group for unit in _remaining_units(table)}
    names = {unit.name for unit in units if unit.group in groups and table.can_stop(unit)}
    with_leftovers = _nodes_with_leftovers(table, failing)
    for nodeid in sorted(table.present):
        for running in history.running.get(nodeid, ()):
            if running.unit in names or nodeid in with_leftovers:
                yield nodeid, running
