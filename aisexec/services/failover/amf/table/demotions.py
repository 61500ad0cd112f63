"""Decides which assignments stay because of the stop order of replicas and of dependent services.

A primary accepts writes until it is demoted, so its replicas stop only afterwards.
runner/replica_following.py applies the same order to the stops that change no assignment.
"""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.dependencies import stays_active
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState


def due_roles(table: Table, group: Group, instance: int) -> Mapping[int, HaState]:
    """Return an instance's plan, without the roles that a dependency rules out for now."""
    plan = {} if table.missing_dependencies(group) else table.plan[instance]
    current = table.assignments[instance]
    return {unit: role for unit, role in plan.items() if not (unit in current and current[unit].must_restart)}


def awaited_primary(table: Table, replica: Unit) -> Unit | None:
    """Return the primary whose demotion is due or in progress, if the unit has to follow it until then."""
    group = table.cluster.groups[replica.group]
    if not table.has_replicas(group):
        return None
    for instance, own in table.unit_assignments[replica.number].items():
        # After a daemon restart, a running replica has yet to confirm its role again.
        if own.role is not STANDBY or not (own.done or replica.nodeid in table.replica_record(group).current):
            continue
        plan = due_roles(table, group, instance)
        for number, assignment in table.assignments[instance].items():
            if not assignment.may_be_active or (assignment.role is ACTIVE and plan.get(number) is ACTIVE):
                continue
            primary = table.cluster.units[number]
            if primary.nodeid in table.present:
                if not _is_blocked(table, primary):
                    return primary
            elif assignment.role is not ACTIVE and not _must_stop_now(table, replica):
                # The primary's daemon may be restarting. Otherwise the release of its node ends this wait.
                return primary
    return None


def _must_stop_now(table: Table, unit: Unit) -> bool:
    return unit.nodeid in table.stopping or table.is_losing_quorum


def awaits_predecessor(table: Table, unit: Unit) -> bool:
    """Return True if a unit is planned to become active once another one has ended its orderly stop."""
    for instance in table.cluster.groups[unit.group].instances:
        plan = table.plan[instance]
        if plan.get(unit.number) is not ACTIVE:
            continue
        for number, assignment in table.assignments[instance].items():
            is_leaving = assignment.may_be_active and plan.get(number) is not ACTIVE
            if is_leaving and not _is_blocked(table, table.cluster.units[number]):
                return True
    return False


def _is_blocked(table: Table, unit: Unit) -> bool:
    """Return True if no timeout limits a unit's stop, or that of a service that has to stop before it."""
    if table.is_losing_quorum:  # see `waits_for_dependents`
        return not table.can_stop(unit)
    waiting = [unit]
    seen = set[int]()
    while waiting:
        other = waiting.pop()
        if not table.can_stop(other):
            return True
        if all(assignment.role is not ACTIVE for assignment in table.unit_assignments[other.number].values()):
            continue
        for dependent in set(table.ties.dependents.get(other.group, ())) - seen:
            seen.add(dependent)
            assignments = table.assignments_of(table.cluster.groups[dependent])
            waiting += (table.cluster.units[number] for number, has in assignments if has.may_be_active)
    return False


def waits_for_dependents(table: Table, unit: Unit) -> bool:
    """Return True if a unit's service is due to stop, but must wait for one that runs `after` it."""
    groups = table.cluster.groups
    group = groups[unit.group]
    dependents = (groups[number] for number in table.ties.dependents.get(unit.group, ()))
    active = (number for other in dependents for number in other.units if table.may_be_active(number))
    # A service that waited for a stuck or lost dependent would be killed when quorum is gone.
    if table.is_losing_quorum:
        active = (number for number in active if table.can_stop(table.cluster.units[number]))
    if next(active, None) is None:
        return False
    if not stays_active(group, table.plan, table.assignments):
        return True
    # The service stops only for a dependency, which a stuck service further down the chain must not hold up.
    return not (table.keeps_running(group) or _is_blocked(table, unit))


def waits_for_replica(table: Table, unit: Unit) -> bool:
    """Return True if a unit's service is due to stop, but a replica on its node still runs `after` it."""
    groups = table.cluster.groups
    for dependent in table.ties.dependents.get(unit.group, ()):
        replica = table.ties.units.get((dependent, unit.nodeid))
        if replica is None or not table.has_replicas(groups[dependent]):
            continue
        if table.unit_assignments[replica.number] and not table.is_stalled(replica):
            return not table.keeps_running(groups[unit.group])
    return False
