"""Records why each assignment ends, and hands that cause on to the services that stop because of it.

The scheduler records the cause when a role is no longer due. That can be long before it withdraws the role,
because the dependents stop first. A later failure makes a planned stop urgent, and nothing makes an urgent
one planned.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.dependencies import (
    is_active,
    planned_units,
    stays_active,
    with_dependencies,
)
from aisexec.services.failover.amf.table.fitness import assess
from aisexec.services.failover.amf.table.preferences import Move, Reason, wanted_instances
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, Assignment, StopCause
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState, Presence


def record_causes(table: Table, instance: int, due: Mapping[int, HaState], move: Move | None) -> None:
    """Record the cause of each stop that an instance's `due` roles call for, and drop cancelled ones."""
    group = table.cluster.groups[table.cluster.instances[instance].group]
    if table.recovering and not wanted_instances(table, group):
        table.recovering.difference_update(group.units)  # an operator has stopped it, so nothing waits
    for number, assignment in table.assignments[instance].items():
        unit = table.cluster.units[number]
        is_urgent = assignment.stop_cause is StopCause.URGENT
        has_role = assignment.role in (ACTIVE, STANDBY)
        if has_role and number in due and (assignment.role is STANDBY or due[number] is ACTIVE):
            # A unit that has yet to confirm its role may still be in its urgent stop.
            if assignment.done or not is_urgent:
                record(table, unit, assignment, StopCause.NONE)
        elif is_urgent or _follows_failure(table, unit, instance, move):
            record(table, unit, assignment, StopCause.URGENT)
        elif has_role:
            record(table, unit, assignment, StopCause.PLANNED)


def record(table: Table, unit: Unit, assignment: Assignment, cause: StopCause) -> None:
    """Set an assignment's cause. If its urgency changes, wake the runner and the tied services."""
    if cause is assignment.stop_cause:
        return
    if StopCause.URGENT in (cause, assignment.stop_cause):
        table.dirty_units.add(unit.number)
        table.mark_related(unit.group)
    assignment.stop_cause = cause


def on_presence(table: Table, unit: Unit, presence: Presence, *, has_failed: bool) -> None:
    """Record that an active unit restarts in place after a failure, or that it runs again."""
    if presence is Presence.INSTANTIATED:
        table.recovering.discard(unit.number)
    elif presence is Presence.RESTARTING and has_failed and table.may_be_active(unit.number):
        table.recovering.add(unit.number)


def is_recovering(table: Table, group: Group) -> bool:
    """Return True if a failure has taken a group down, or is about to."""
    if any(map(table.stops_urgently, group.units)):
        return not stays_active(group, table.plan, table.assignments)
    return not (table.recovering.isdisjoint(group.units) or is_active(group, table.assignments))


def _follows_failure(table: Table, unit: Unit, instance: int, move: Move | None) -> bool:
    """Return True if a unit stops because of a failure, or if the recovery from one waits for its stop."""
    node = table.nodes.get(unit.nodeid)
    if table.units[unit.number].fault or (node is not None and node.fault):
        return True
    if table.assignments[instance][unit.number].may_be_active:
        if table.conflicts(instance, unit.number) or _leaves_unfit_node(table, unit):
            return True
        if _makes_way_for_recovery(table, unit, move):
            return True
    return _has_failed_dependency(table, unit)


def _has_failed_dependency(table: Table, unit: Unit) -> bool:
    """Return True if a service that the unit runs `with` or `after` has failed, or stops urgently."""
    groups = table.cluster.groups
    group = groups[unit.group]
    if any(is_recovering(table, groups[number]) for number in group.needs):
        return True
    for leader in filter(None, (table.ties.units.get((number, unit.nodeid)) for number in group.beside)):
        is_down = leader.number in table.recovering and not table.may_be_active(leader.number)
        if is_down or table.stops_urgently(leader.number):
            return True
    if not table.recovering:
        return False
    # The restarts on the failed service's own node change no assignment, so they hand no cause on.
    needed = with_dependencies(table.cluster, [unit.group])
    restarting = {leader for number in needed for leader in groups[number].restarts_with}
    # A copy that was lost long ago is still in `recovering`, and says nothing about this restart.
    failed = {table.cluster.units[number].group for number in table.recovering if table.may_be_active(number)}
    return any(map(table.is_restarting, restarting & failed))


def _makes_way_for_recovery(table: Table, unit: Unit, move: Move | None) -> bool:
    """Return True if the unit moves for a failed follower, or leaves its node to a failed service."""
    groups = table.cluster.groups
    is_pulled = move is not None and move.reason is Reason.FOLLOWER and move.source == unit.number
    waiting = list(move.others) if move is not None and is_pulled else []
    excluded = table.ties.excluded[unit.group]
    waiting += (number for number in excluded if table.occupies(groups[number], unit.nodeid))
    return any(is_recovering(table, groups[number]) for number in waiting)


def _leaves_unfit_node(table: Table, unit: Unit) -> bool:
    """Return True if the unit's service would go to its successor even if no `drain` file existed."""
    successors = set(planned_units(table.cluster.groups[unit.group], table.plan, ACTIVE))
    if not (table.fitness and successors) or unit.number in successors:
        return False
    undrained = _without_drains(table, unit.group)
    fitness = undrained.fitness.get(unit.number)
    if fitness is not None and (fitness.not_leading or fitness.is_barred):
        return True
    here = assess(undrained, unit)
    others = (assess(undrained, table.cluster.units[number]) for number in successors)
    return here.is_current and any(other.is_current and other.rank < here.rank for other in others)


def _without_drains(table: Table, group: int) -> Table:
    """Return a view of the table in which the `drain` checks of a group and its followers pass."""
    family = (table.cluster.groups[number] for number in (group, *table.ties.followers[group]))
    reported = (unit for member in family for unit in member.units if unit in table.fitness)
    view = copy(table)
    view.fitness = {unit: table.fitness[unit].undrained for unit in reported}
    return view
