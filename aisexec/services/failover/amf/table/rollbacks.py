"""Returns a service to its demoted primary if the successor does not get the last writes in time.

The demoted primary keeps its assignment for that purpose, even if a standby has locked its node. The rollback
removes that lock.

An automatic move, such as a failback, waits for its target without a limit. After a rollback, it is not
repeated for five minutes.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import copy

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.limits import MOVE_FINISH_MAX
from aisexec.services.failover.amf.messages import AdminCommand, MoveOverdue
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.table.commands import carry_out
from aisexec.services.failover.amf.table.held_moves import planned_primary
from aisexec.services.failover.amf.table.last_position import has_applied_all
from aisexec.services.failover.amf.table.positions import uses_positions
from aisexec.services.failover.amf.table.preferences import wanted_instances
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, QUIESCED, STANDBY, HistoryEvent
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table, scopes
from aisexec.services.failover.amf.table.switchovers import awaits_successor, is_source
from aisexec_ipc.layouts.amf import Entity, Operation
from aisexec_ipc.status.rolling import MOVE_ABANDONED


def demoted_source(table: Table, group: Group) -> Unit | None:
    """Return the primary that a move has demoted, for as long as it could take the service back."""
    if not uses_positions(table, group):
        return None  # nothing would show that the successor lacks writes
    instance = group.instances[0]
    if table.actives(instance):
        return None  # the move has not begun, or has succeeded
    source = table.ties.units.get((group.number, table.replica_record(group).primary))
    if source is None:
        return None
    assignment = table.assignments[instance].get(source.number)
    if assignment is None or assignment.role is NONE:
        return None  # its replica has stopped, or is about to
    if assignment.may_be_active:
        return None  # the demotion has not ended
    if source is planned_primary(table, table.plan, group):
        return None  # the service returns to it anyway, as after a rollback
    if source.nodeid not in table.present:
        return None
    is_quiesced = assignment.role is QUIESCED
    is_handed_over = is_quiesced or instance in table.handovers
    # In a new ring, the scheduler can run before the node has repeated its report.
    is_unreported = is_quiesced and source.nodeid not in table.replica_reports
    # Only the node's report shows that the demotion was clean. A crash since then may have cost data.
    if not (is_handed_over and (is_unreported or is_source(table, source))):
        return None
    if not wanted_instances(table, group) or table.missing_dependencies(group):
        return None  # the service is stopping, not moving
    if not _could_serve(table, source):
        return None
    # Without a replica that was meant to take over, `node standby` stops the service and is not rolled back.
    return source if any(_successors(table, source)) else None


def _locks(table: Table, unit: Unit) -> list[EntityRef]:
    """Return the locks that take a unit out of service, and leave the other units of its service alone."""
    own = EntityRef(Entity.NODE, unit.nodeid), EntityRef(Entity.UNIT, unit.number)
    return [entity for entity in own if entity in table.admin]


def _could_serve(table: Table, source: Unit) -> bool:
    unlocked = copy(table)
    locks = _locks(table, source)
    unlocked.admin = {key: state for key, state in table.admin.items() if key not in locks}
    return unlocked.is_in_service(source) and not table.is_stalled(source)


def _successors(table: Table, source: Unit) -> Iterator[Unit]:
    """Yield the units that were meant to take over, unless an operator has taken them out since."""
    group = table.cluster.groups[source.group]
    assignments = table.assignments[group.instances[0]]
    current = table.replica_record(group).current
    for unit in (table.cluster.units[number] for number in group.units if number != source.number):
        has = assignments.get(unit.number)
        # A replica that has missed the last writes is stale by now, but has run since before the demotion.
        has_run = has is not None and (has.role is ACTIVE or has.serial < assignments[source.number].serial)
        is_locked = any(key in table.admin for key in scopes(unit))
        is_taken_out = is_locked or unit.nodeid in table.stopping or table.is_in_maintenance(unit.nodeid)
        if (has_run or unit.nodeid in current) and not (is_taken_out or table.is_barred_by_agent(unit)):
            yield unit


def is_unfinished(table: Table, source: Unit) -> bool:
    """Return True if the move from a `demoted_source` has no successor that has applied all writes."""
    group = table.cluster.groups[source.group]
    if awaits_successor(table, group) or not is_source(table, source):
        return False
    target = planned_primary(table, table.plan, group)
    return target is None or target.nodeid not in table.present or not has_applied_all(table, target)


def on_move_overdue(table: Table, message: MoveOverdue, time: int) -> None:
    """Roll back, unless the move has advanced since the message was sent."""
    unit = table.cluster.units[message.unit]
    group = table.cluster.groups[unit.group]
    if demoted_source(table, group) is not unit or not is_unfinished(table, unit):
        return
    if table.assignments[group.instances[0]][unit.number].serial == message.serial:
        _roll_back(table, unit, f"had not applied the last writes after {MOVE_FINISH_MAX:g} s", time)


def roll_back_if_stale(table: Table, group: Group) -> None:
    """Roll back at once if the successors have not received the last writes, because they never will."""
    source = demoted_source(table, group)
    if source is None or awaits_successor(table, group) or not is_source(table, source):
        return
    # A standby names no target, so any replica can take over.
    targets = _successors(table, source) if _locks(table, source) else _targets(table, source)
    if all(table.data_state(group, unit.nodeid) is DataState.STALE for unit in targets):
        demoted_at = table.assignments[group.instances[0]][source.number].since
        _roll_back(table, source, "had not received the last writes", demoted_at)


def _targets(table: Table, source: Unit) -> list[Unit]:
    target = planned_primary(table, table.plan, table.cluster.groups[source.group])
    return [target] if target else list(_successors(table, source))


def _roll_back(table: Table, source: Unit, cause: str, time: int) -> None:
    group = table.cluster.groups[source.group]
    instance = group.instances[0]
    text = f"{MOVE_ABANDONED}{' and '.join(unit.label for unit in _targets(table, source))} {cause}"
    table.record(HistoryEvent(time, Entity.INSTANCE, instance, source.number, text))
    for entity in _locks(table, source):
        carry_out(table, AdminCommand(Operation.UNLOCK, entity, 0), time)
    table.plan[instance] = {**dict.fromkeys(table.plan[instance], STANDBY), source.number: ACTIVE}
    table.mark_group(group.number)
