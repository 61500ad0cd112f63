"""The changes that administrative commands make to the table. admin/operations.py validates them first."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import EntityRef, units_of
from aisexec.services.failover.amf.table import data_updates, updates
from aisexec.services.failover.amf.table.failures import set_failures, start_failure
from aisexec.services.failover.amf.table.positions import delete_stale_positions
from aisexec.services.failover.amf.table.preferences import note_operator_move
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.stamps import Setting, Stamps
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity, Operation

STATE_CHANGES: Mapping[Operation, tuple[frozenset[Admin], Admin]] = {
    Operation.UNLOCK: (frozenset({Admin.LOCKED, Admin.SHUTTING_DOWN}), Admin.UNLOCKED),
    Operation.LOCK: (frozenset({Admin.UNLOCKED, Admin.SHUTTING_DOWN}), Admin.LOCKED),
    Operation.LOCK_INSTANTIATION: (frozenset({Admin.LOCKED}), Admin.LOCKED_INSTANTIATION),
    Operation.UNLOCK_INSTANTIATION: (frozenset({Admin.LOCKED_INSTANTIATION}), Admin.LOCKED),
    Operation.SHUTDOWN: (frozenset({Admin.UNLOCKED}), Admin.SHUTTING_DOWN),
}
"""For each operation, the administrative states in which it is allowed and the state that it leads to."""

MAINTENANCE: Final = (Operation.MAINTENANCE_ON, Operation.MAINTENANCE_OFF)


def service_of(table: Table, target: EntityRef) -> Group | None:
    """Return the group that `target` is, or that it is an instance of."""
    if target.entity is Entity.INSTANCE:
        return table.cluster.groups[table.cluster.instances[target.number].group]
    return table.cluster.groups[target.number] if target.entity is Entity.GROUP else None


def units_to_swap(table: Table, command: AdminCommand) -> tuple[int | None, int | None]:
    """Return the units that SI_SWAP moves an instance from and to."""
    instance = command.target.number
    nodeid = command.destination
    plan = table.plan[instance]
    cluster = table.cluster
    active = next((unit for unit, role in plan.items() if role is ACTIVE), None)
    units = cluster.groups[cluster.instances[instance].group].units
    if nodeid:
        return active, next((unit for unit in units if cluster.units[unit].nodeid == nodeid), None)
    standby = next((unit for unit, role in plan.items() if role is STANDBY), None)
    if standby is not None:
        return active, standby
    free = (unit for unit in units if unit not in plan and table.is_in_service(cluster.units[unit]))
    return active, min(free, key=lambda unit: bool(start_failure(table, unit)), default=None)


def is_setting(command: AdminCommand) -> bool:
    """Return True if a command sets something that is stored, and merged by its stamp."""
    return command.operation in STATE_CHANGES or command.operation in MAINTENANCE


def _target_of(table: Table, command: AdminCommand) -> EntityRef:
    service = service_of(table, command.target) if command.operation in MAINTENANCE else None
    return command.target if service is None else EntityRef(Entity.GROUP, service.number)


def stamp(table: Table, command: AdminCommand, time: int) -> None:
    """Make a command's setting win over all earlier commands in a merge."""
    table.admin_time = max(table.admin_time + 1, time)
    setting = Setting(command.operation in MAINTENANCE, *_target_of(table, command))
    table.admin_stamps = table.admin_stamps.join(Stamps(0, {setting: table.admin_time}))


def carry_out(table: Table, command: AdminCommand, time: int) -> None:
    """Apply a command that has passed validation against this table."""
    operation = command.operation
    target = _target_of(table, command)
    if is_setting(command):
        stamp(table, command, time)
    if operation in STATE_CHANGES:
        updates.set_admin_state(table, target, STATE_CHANGES[operation][1])
    elif operation is Operation.SI_SWAP:
        source, destination = units_to_swap(table, command)
        assert source is not None
        assert destination is not None
        updates.swap_units(table, source, destination)
        note_operator_move(table, table.cluster.units[destination])
    elif operation is Operation.PROMOTE_WITH_DATA_LOSS:
        group = table.cluster.groups[table.cluster.instances[target.number].group]
        data_updates.assign_records(table, time)
        record = table.replica_record(group).overridden(command.destination, time)
        table.attributes.put(table.record_key(group), record.text, record.version)
        if table.chooses_primary(group):
            delete_stale_positions(table, group, time)
        source, destination = units_to_swap(table, command)
        assert destination is not None
        if source is not None and source != destination and table.may_be_active(source):  # it has no link
            updates.swap_units(table, source, destination)
        table.mark_group(group.number)
    elif operation is Operation.SG_ADJUST:
        for unit in units_of(table.cluster, target):
            updates.clear_plan(table, table.cluster.units[unit].group)
    elif operation is Operation.REPAIRED:
        for unit in units_of(table.cluster, target):
            table.units[unit].has_failed = False
            set_failures(table, unit, 0)
            updates.repair_unit(table, unit)
        if target.entity is Entity.NODE:
            updates.set_node_fault(table, target.number, "")
    elif operation in MAINTENANCE and target.entity is Entity.GROUP:
        # `validate` has refused a command that changes nothing, so this one reverses the setting.
        updates.set_maintained(table, table.maintained ^ {target.number})
    elif operation in MAINTENANCE:
        updates.set_maintenance(table, table.maintenance ^ {target.number})
