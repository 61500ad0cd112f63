"""Determines which units could take a service over, by the same obstacles that the scheduler uses."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.nodes import maintenance_step
from aisexec.services.failover.amf.health.view import View, device_step
from aisexec.services.failover.amf.messages import FIT
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity

NO_VOTE: Final = "the node has no quorum, because the quorum device does not vote for it"


def reachable(table: Table, group: Group, edges: Callable[[Group], Iterable[int]]) -> Iterator[Group]:
    """Yield the groups that can be reached from `group` by following `edges` one or more times."""
    seen, waiting = {group.number}, [group]
    while waiting:
        for number in edges(waiting.pop()):
            if number not in seen:
                seen.add(number)
                waiting.append(table.cluster.groups[number])
                yield waiting[-1]


def takeover_problem(view: View, unit: Unit) -> str:
    """Return why a unit could not take over, or "" if it could.

    The services that the unit runs `with` must be able to run on its node, too.
    """
    table = view.table
    if problem := _own_problem(table, unit):
        return problem
    if unit.nodeid in view.votes.without_quorum:
        return NO_VOTE
    for leader in reachable(table, table.cluster.groups[unit.group], lambda one: one.beside):
        own = table.ties.units.get((leader.number, unit.nodeid))
        if own is None or (not table.occupies(leader, unit.nodeid) and _own_problem(table, own)):
            return f"{leader.label} cannot run there"
    return ""


def _own_problem(table: Table, unit: Unit) -> str:
    if problem := next(table.own_obstacles(unit), "") or next(table.separations(unit), ""):
        return problem
    if table.is_in_maintenance(unit.nodeid):
        return "the node is in maintenance"
    if problem := table.fitness.get(unit.number, FIT).reason:
        return problem
    trouble = table.troubles.get(unit.number)
    # Replicas and SA-aware units run even as standbys, so any trouble is an obstacle to their takeover. Other
    # units run nothing as standbys. Their trouble is an obstacle only if `has_failed` or `is_unknown` is set;
    # otherwise it is a past restart loop, which does not prevent a start.
    if trouble and (trouble.has_failed or trouble.is_unknown or unit.replica or unit.is_sa_aware):
        return trouble.reason
    if unit.replica is None:
        return ""
    group = table.cluster.groups[unit.group]
    data = table.data_state(group, unit.nodeid)
    if data is not DataState.CURRENT:
        return f"its data {'is' if data is DataState.STALE else 'may be'} out of date"
    return "" if unit.number in (table.scores(group) or ()) else "its replica cannot be promoted yet"


def remedy(view: View, units: Iterable[Unit]) -> str:
    """Return the simplest step that would make one of these units usable, or "" if none is known."""
    table, steps = view.table, []
    for unit in units:
        name, service = unit.node, table.cluster.groups[unit.group].label
        if unit.nodeid in view.absences:
            steps.append((2, f"Bring {name} back into the cluster."))
        elif unit.nodeid in view.votes.without_quorum:
            steps.append((1, device_step(name)))
        elif (Entity.NODE, unit.nodeid) in table.admin:
            steps.append((0, f"Run: aisctl node unstandby {name}"))
        elif (Entity.UNIT, unit.number) in table.admin:
            steps.append((0, f"Run: aisctl service start {service}/{unit.label}"))
        elif unit.nodeid and table.is_in_maintenance(unit.nodeid):
            steps.append((1, maintenance_step(view, unit.nodeid)))
    return min(steps, default=(0, ""))[1]
