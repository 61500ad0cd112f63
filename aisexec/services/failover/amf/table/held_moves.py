"""Holds back an automatic move of a sound primary until its target has caught up.

The primary's node measures that (cluster/planned_moves.py), and releases the move with `TargetCaughtUp`.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.fitness import is_sound_node
from aisexec.services.failover.amf.table.positions import reports_positions, uses_positions
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, Plan
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.failover.amf.table.switchovers import is_source


def held_target(table: Table, group: Group, plan: Plan) -> tuple[int, int] | None:
    """Return the primary and its successor in a new plan, if the primary could stay and has to for now."""
    if not reports_positions(table, group):
        return None
    instance = group.instances[0]
    target = planned_primary(table, plan, group)
    source = planned_primary(table, table.plan, group)
    if source is None:  # `adjust` has discarded the plan
        source = next((table.cluster.units[number] for number in table.actives(instance)), None)
    if source is None or target is None or source is target or table.held_moves.get(target.number):
        return None
    if source.number in table.recovering:  # it has failed, and keeps its role only during a restart
        return None
    if not (uses_positions(table, group) or is_sound_node(table, source)):
        return None  # the positions of mysql delay no failover
    is_sound = source.number in table.actives(instance) or is_source(table, source)
    return (source.number, target.number) if is_sound and table.is_in_service(source) else None


def planned_primary(table: Table, plan: Plan, group: Group) -> Unit | None:
    """Return the unit that a plan makes active."""
    roles = plan.get(group.instances[0], {})
    return next((table.cluster.units[number] for number, role in roles.items() if role is ACTIVE), None)


def without_move(plan: Plan, source: int, target: int) -> Plan:
    """Return a group's plan in which the primary stays."""
    return {instance: {**roles, source: ACTIVE, target: STANDBY} for instance, roles in plan.items()}


def note_held(table: Table, group: Group, target: int | None) -> None:
    """Record the target for which a group's move waits. A release counts for one decision only."""
    if table.held_moves:
        for number in group.units:
            table.held_moves.pop(number, None)
    if target is not None:
        table.held_moves[target] = False


def on_target_caught_up(table: Table, target: int) -> None:
    """Release a held move."""
    if target in table.held_moves:
        table.held_moves[target] = True
        table.mark_group(table.cluster.units[target].group)
