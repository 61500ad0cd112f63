"""The life cycle of an assignment: issued, confirmed, removed."""

from __future__ import annotations

import zlib

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.table.records import (
    ACTIVE,
    NONE,
    STANDBY,
    STOPPED,
    Assignment,
    HistoryEvent,
    PreviousActive,
    StopCause,
)
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity, HaState, Presence


def issue(table: Table, instance: int, unit: int, role: HaState) -> None:
    """Assign a role to a unit, under a new serial number."""
    table.last_serial += 1
    assignment = table.assignments[instance].get(unit)
    if assignment is None:
        assignment = Assignment(role, table.last_serial)
        table.assignments[instance][unit] = table.unit_assignments[unit][instance] = assignment
    if assignment.done and role in (ACTIVE, STANDBY):
        assignment.stop_cause = StopCause.NONE  # any stop has ended
    assignment.role = role
    assignment.serial = table.last_serial
    assignment.done = False
    assignment.unconfirmed = table.hosts(table.cluster.units[unit])
    assignment.may_be_active |= role is ACTIVE
    _add_to_checksum(table, instance, unit, assignment)
    table.dirty_units.add(unit)
    # A unit of externally started components is hosted by the nodes on which they have registered. If none
    # has registered, no node will send a confirmation, so check now whether the assignment is complete.
    complete_if_confirmed(table, unit, instance, assignment, assignment.since)


def restart_checksum(table: Table) -> None:
    """Compute the checksum from the current assignments alone, because a new member knows no earlier ones."""
    table.checksum = zlib.crc32(b"%d" % table.last_serial)
    for instance, assignments in enumerate(table.assignments):
        for unit, assignment in assignments.items():
            _add_to_checksum(table, instance, unit, assignment)


def _add_to_checksum(table: Table, instance: int, unit: int, assignment: Assignment) -> None:
    text = b" %d %d %d %d" % (instance, unit, assignment.role, assignment.serial)
    table.checksum = zlib.crc32(text, table.checksum)


def confirm(table: Table, unit: int, instance: int, serial: int, nodeid: int, time: int) -> None:
    """Record that a node has carried out its part of an assignment. A stale serial is ignored."""
    assignment = table.assignments[instance].get(unit)
    if assignment is not None and assignment.serial == serial:
        assignment.unconfirmed.discard(nodeid)
        complete_if_confirmed(table, unit, instance, assignment, time)


def complete_if_confirmed(table: Table, unit: int, instance: int, assignment: Assignment, time: int) -> None:
    """Mark an assignment as done if no node's confirmation is outstanding."""
    config = table.cluster.units[unit]
    role = assignment.role
    if assignment.unconfirmed or assignment.done or (role is ACTIVE and not table.hosts(config)):
        return
    assignment.done = True
    assignment.since = time
    table.units[unit].step = None
    if role is not ACTIVE:
        _mark_inactive(table, unit, instance, assignment)
    elif table.recovering:
        table.recovering.difference_update(table.cluster.groups[config.group].units)
    if role in (ACTIVE, STANDBY):
        assignment.stop_cause = StopCause.NONE
    if not config.is_sa_aware:
        # A unit that is not SA-aware runs only while it is active. A unit with a replica runs in any role.
        runs = role is ACTIVE or (config.replica is not None and role is not NONE)
        table.units[unit].presence = Presence.INSTANTIATED if runs else Presence.UNINSTANTIATED
    if role is NONE:
        _remove(table, unit, instance)
    elif role is ACTIVE:
        table.previous_active.pop(instance, None)
        handover = table.handovers.pop(instance, "")
        text = f"active (was {handover})" if handover else "active"
        if handover.partition(": ")[2] == STOPPED:
            text = "active (started)"
        table.record(HistoryEvent(time, Entity.INSTANCE, instance, unit, text, ACTIVE))
    elif role is STANDBY:
        table.record(HistoryEvent(time, Entity.INSTANCE, instance, unit, "standby", STANDBY))
    table.mark_group(table.cluster.instances[instance].group)


def require_confirmations_again(table: Table) -> None:
    """Discard the confirmations that unfinished assignments have collected so far.

    A snapshot does not say which of a unit's nodes have already confirmed. To keep the tables equal, every
    node discards that information during synchronisation, and the units send their confirmations again.
    """
    for unit, instances in enumerate(table.unit_assignments):
        for assignment in instances.values():
            assignment.unconfirmed = set() if assignment.done else table.hosts(table.cluster.units[unit])


def release(
    table: Table, unit: Unit, time: int, reason: str, up_to: int | None = None, *, has_failed: bool = True
) -> None:
    """Remove the assignments of a unit that has stopped.

    `up_to` is the highest serial that the unit had seen when it reported the stop. If it is given,
    assignments that were issued later are kept.
    """
    for instance, assignment in list(table.unit_assignments[unit.number].items()):
        if up_to is not None and assignment.serial > up_to:
            continue
        if assignment.role is ACTIVE or assignment.may_be_active:
            table.handovers[instance] = f"{unit.label}: {reason}"
            table.previous_active[instance] = PreviousActive(unit.number, quiesced=False)
            text = f"no longer active: {reason}"
            table.record(HistoryEvent(time, Entity.INSTANCE, instance, unit.number, text))
        if has_failed and assignment.role is ACTIVE:
            table.recovering.add(unit.number)
        _remove(table, unit.number, instance)
        table.plan[instance].pop(unit.number, None)


def _remove(table: Table, unit: int, instance: int) -> None:
    assignment = table.assignments[instance].pop(unit)
    del table.unit_assignments[unit][instance]
    _mark_inactive(table, unit, instance, assignment)
    table.dirty_units.add(unit)


def _mark_inactive(table: Table, unit: int, instance: int, assignment: Assignment) -> None:
    """Clear `may_be_active`, and wake the instance's other units that may be waiting for this stop."""
    if assignment.may_be_active:
        assignment.may_be_active = False
        if assignment.stop_cause is StopCause.URGENT:
            table.recovering.add(unit)
        others = table.assignments[instance].items()
        is_replica = table.cluster.units[unit].replica is not None  # the others may await a notification
        if is_replica:
            group = table.cluster.units[unit].group
            table.position_rounds[group] = table.position_rounds.get(group, 0) + 1
        table.dirty_units.update(other for other, has in others if has.may_be_active or is_replica)
