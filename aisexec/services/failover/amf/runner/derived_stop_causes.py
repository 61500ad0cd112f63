"""Derives the cause of a stop as release 1.10.0 does, which records none.

A stop is planned here unless something shows a failure. The release after 1.11.0 deletes this file, together
with `LocalUnit.has_failed_over` and `Table.records_stop_causes`.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.runner.reachable import reachable
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.dependencies import planned_units, with_dependencies
from aisexec.services.failover.amf.table.fitness import assess
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, StopCause
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Presence


def applies_to(unit: LocalUnit) -> bool:
    """Return True beside a member of release 1.10.0, and for a role that was withdrawn beside one."""
    withdrawn = (has for has in unit.assignments.values() if has.role not in (ACTIVE, STANDBY))
    is_unrecorded = any(assignment.stop_cause is StopCause.NONE for assignment in withdrawn)
    return is_unrecorded or not unit.env.host.table.records_stop_causes


def is_planned(unit: LocalUnit) -> bool:
    """Return True unless the table or another local unit shows a failure that concerns the unit's stop."""
    table = unit.env.host.table
    if any(table.conflicts(instance, unit.config.number) for instance in unit.assignments):
        return False
    return not (_follows_failover(unit) or _delays_recovery(unit))


def _follows_failover(unit: LocalUnit) -> bool:
    """Return True if a service that the unit runs `with`, directly or not, has failed on this node."""
    leaders = reachable(unit, lambda other: other.units_of(other.group.beside))
    return any(other.has_failed_over for other in leaders)


def _delays_recovery(unit: LocalUnit) -> bool:
    table = unit.env.host.table
    groups = table.cluster.groups
    own = unit.config.group
    needed = with_dependencies(table.cluster, [own])
    for other in unit.units_of(needed):
        awaits_dependents = other.is_restarting or not other.is_available
        if other.is_recovering and awaits_dependents:
            return True
    providers = (table.cluster.units[number] for group in needed - {own} for number in groups[group].units)
    if any(_leaves_unfit_node(table, config) for config in (unit.config, *providers)):
        return True
    leaders = (groups[leader] for number in needed for leader in groups[number].restarts_with)
    if any(_restarts_after_failure(table, leader) for leader in leaders):
        return True
    tied = {*needed, *table.ties.followers[own], *table.ties.excluded[own]} - {own}
    return any(_is_failing_over(table, groups[number]) for number in tied)


def _leaves_unfit_node(table: Table, unit: Unit) -> bool:
    """Return True if an active unit's service moves to a node whose checks have better results."""
    successors = set(planned_units(table.cluster.groups[unit.group], table.plan, ACTIVE))
    if unit.number in successors or not table.may_be_active(unit.number):
        return False
    if successors and unit.number in table.fitness and table.fitness[unit.number].not_leading:
        return True
    here = assess(table, unit)
    others = (assess(table, table.cluster.units[number]) for number in successors)
    return here.is_current and any(other.is_current and other.rank < here.rank for other in others)


def _restarts_after_failure(table: Table, group: Group) -> bool:
    states = (table.units[number] for number in group.units if table.may_be_active(number))
    return any(state.presence is Presence.RESTARTING and state.last_failure for state in states)


def _is_failing_over(table: Table, group: Group) -> bool:
    """Return True if a group has lost its active unit, and the successor may not start yet."""
    previous = filter(None, map(table.previous_active.get, group.instances))
    is_lost = any(not active.quiesced for active in previous)
    return is_lost and not all(map(table.may_be_active, planned_units(group, table.plan, ACTIVE)))
