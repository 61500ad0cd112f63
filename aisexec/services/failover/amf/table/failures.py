"""The rules by which failure counts affect placement. Each node counts for itself, in runner/recovery.py.

A unit is exhausted while its count is at or above the service's `migration_threshold`. Pacemaker bans such a
node. Here it only becomes the last choice, so that a service with no better node keeps running.
Among otherwise equal units, one whose last start has failed or whose disk has died comes last.

After a failed start or a dead disk has driven a service off a node, the service is degraded until the step
starts there or the node's count returns to zero. That node is still tried if no other is left.
<!-- promise: amf-failed-start -->
"""

from __future__ import annotations

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.table.fitness import Choice, assess
from aisexec.services.failover.amf.table.positions import reported
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.failover.amf.table.role_checks import leader_problem
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState


def set_failures(table: Table, unit: int, count: int, reason: str = "") -> None:
    """Replace a unit's failure count and its `start_failure`."""
    table.failures.pop(unit, None)
    table.start_failures.pop(unit, None)
    if count:
        table.failures[unit] = count
        if reason:
            table.start_failures[unit] = reason


def start_failure(table: Table, unit: int) -> str:
    """Return how a unit's last start has failed or its disk has died, or ""."""
    return table.start_failures.get(unit, "")


def is_exhausted(table: Table, unit: int) -> bool:
    """Return True if the failure count that a unit's node has reported has reached the threshold."""
    threshold = table.cluster.groups[table.cluster.units[unit].group].migration_threshold
    return 0 < threshold <= table.failures.get(unit, 0)


def by_failures(table: Table, choice: Choice) -> Choice:
    """Reorder the inputs of placement so that failing units come last. Active units and replicas stay."""
    if not table.failures:
        return choice
    units, before, scores = choice
    exhausted = {unit for unit in units if is_exhausted(table, unit)}
    failed = {unit for unit in units if start_failure(table, unit)}
    working = set(units) - exhausted - failed

    def without_failing_standbys(roles: dict[int, HaState]) -> dict[int, HaState]:
        # A standby that no working unit can replace stays ahead of a unit that has only just failed.
        dropped = exhausted | failed if working - roles.keys() else exhausted
        return {unit: role for unit, role in roles.items() if role is ACTIVE or unit not in dropped}

    if scores is None:
        before = {instance: without_failing_standbys(roles) for instance, roles in before.items()}
    return Choice(sorted(units, key=lambda unit: (unit in exhausted, unit in failed)), before, scores)


def has_better_node(table: Table, unit: Unit) -> bool:
    """Return True if a unit that is not exhausted would get this unit's work, should this unit give it up."""
    group = table.cluster.groups[unit.group]
    roles = {member: assignment.role for member, assignment in table.assignments_of(group)}
    scores = table.scores(group)
    if roles.get(unit.number) is not ACTIVE:  # a standby replica needs a node that has none
        others = [member for member in group.units if member not in roles]
    elif scores is None:
        others = [member for member in group.units if roles.get(member) is not ACTIVE]
    elif table.chooses_primary(group):  # a replica with an unknown position could not be chosen
        others = [member for member in scores if reported(table, table.cluster.units[member]) is not None]
    else:  # the agent's scores choose the successor of a primary
        others = sorted(scores, key=lambda member: -scores[member])[:1]
    fitness = assess(table, unit).rank
    spares = (table.cluster.units[candidate] for candidate in others if candidate != unit.number)
    return any(_could_take_over(table, spare) and assess(table, spare).rank <= fitness for spare in spares)


def _could_take_over(table: Table, unit: Unit) -> bool:
    """Return True if a unit is usable and not exhausted, and the services that it runs `with` can join it."""
    if any(table.own_obstacles(unit)) or any(table.separations(unit)) or leader_problem(table, unit):
        return False
    if is_exhausted(table, unit.number) or table.is_in_maintenance(unit.nodeid):
        return False
    for number in table.cluster.groups[unit.group].beside:
        leader = table.cluster.groups[number]
        if table.occupies(leader, unit.nodeid):
            continue
        # These are the conditions under which preferences.py moves a leader for its follower.
        own = table.ties.units.get((leader.number, unit.nodeid))
        if own is None or unit.group not in table.pulling(leader.number):
            return False
        has_failed = table.units[unit.number].has_failed or table.units[own.number].has_failed
        if has_failed or not _could_take_over(table, own):
            return False
    return True
