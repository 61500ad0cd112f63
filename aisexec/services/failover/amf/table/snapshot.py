"""Converts the table to the entries that members exchange in a merge, and back."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec.services.failover.amf.messages import (
    EntryKind,
    SnapshotEntry,
)
from aisexec.services.failover.amf.table.attributes import Attribute, AttributeKey
from aisexec.services.failover.amf.table.records import (
    Assignment,
    Failback,
    NodeState,
    Phase,
    StopCause,
    UnitState,
)
from aisexec.services.failover.amf.table.stamps import Setting, Stamps
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity, HaState, Presence

# Flags of the snapshot entry ATTRIBUTE.
_PERSISTENT, _DELETED = 1, 2
# Flags of the snapshot entries ASSIGNMENT and NODE.
_DONE, _MAY_BE_ACTIVE, _MUST_RESTART = 1, 2, 4
_STOP_CAUSE_SHIFT, _STOP_CAUSE_MASK = 3, 3
_READY, _UNLEASED = 1, 2
# The parts of `number` in the snapshot entry UNIT.
_FAILBACK_MASK, _HAS_FAILED, _IS_CHOSEN = 3, 4, 8
# Values of `flags` in the extra CLUSTER entries, which carry `Table.admin_stamps` and `Table.leftover_nodes`.
_STATE_STAMP, _MAINTENANCE_STAMP, _FLOOR, _LEFTOVER = 1, 2, 3, 4
# Flags of the snapshot entry UNIT: its group is in `Table.maintained`, and it is in `Table.recovering`.
_MAINTAINED, _RECOVERING = 1, 2


def snapshot(table: Table) -> Iterator[SnapshotEntry]:
    """Yield the table's contents as snapshot entries, omitting default values.

    The entries keep the insertion order of the table's dictionaries.
    """
    entry = SnapshotEntry
    kind = EntryKind
    for setting, time in sorted(table.admin_stamps.recent.items()):
        flags = _MAINTENANCE_STAMP if setting.is_maintenance else _STATE_STAMP
        yield entry(kind.CLUSTER, setting.number, setting.entity, table.phase, flags, since=time)
    for nodeid in sorted(table.leftover_nodes):
        yield entry(kind.CLUSTER, unit=nodeid, detail=table.phase, flags=_LEFTOVER)
    if table.admin_stamps.floor != table.admin_time:
        yield entry(kind.CLUSTER, detail=table.phase, flags=_FLOOR, since=table.admin_stamps.floor)
    yield entry(kind.CLUSTER, detail=table.phase, number=table.last_serial, since=table.admin_time)
    for nodeid, node in table.nodes.items():
        if node.ready or node.fault or node.unleased:
            unleased = _UNLEASED * node.unleased
            detail = _READY | unleased if node.ready else 0
            yield entry(kind.NODE, nodeid, 0, detail, unleased, text=node.fault, is_stuck=node.is_stuck)
    for number, unit in enumerate(table.units):
        marks = unit.failback | _HAS_FAILED * unit.has_failed | _IS_CHOSEN * unit.is_chosen
        flags = _MAINTAINED * (table.cluster.units[number].group in table.maintained)
        flags |= _RECOVERING * (number in table.recovering)
        if unit.since or unit.fault or marks or flags or unit.presence is not Presence.UNINSTANTIATED:
            yield entry(kind.UNIT, number, 0, unit.presence, flags, marks, unit.since, unit.fault)
        for component, nodeid in unit.registered_on.items():
            yield entry(kind.REGISTRATION, number, component, number=nodeid)
    for instance, units in enumerate(table.assignments):
        for number, assignment in units.items():
            flags = _DONE * assignment.done | _MAY_BE_ACTIVE * assignment.may_be_active
            flags |= _MUST_RESTART * assignment.must_restart | assignment.stop_cause << _STOP_CAUSE_SHIFT
            yield entry(
                kind.ASSIGNMENT, number, instance, assignment.role, flags, assignment.serial, assignment.since
            )
    for instance, planned in table.plan.items():
        for number, role in planned.items():
            yield entry(kind.PLANNED, number, instance, role)
    for (entity, number), state in table.admin.items():
        yield entry(kind.ADMIN, number, entity, state)
    for nodeid in sorted(table.maintenance):
        yield entry(kind.MAINTENANCE, unit=nodeid)
    for instance, nodes in table.awaited_leftovers.items():
        for nodeid in sorted(nodes):
            yield entry(kind.AWAITED_LEFTOVER, nodeid, instance)
    for instance, text in table.handovers.items():
        yield entry(kind.HANDOVER, instance=instance, text=text)
    for key, (value, time) in table.attributes.items():
        flags = _PERSISTENT * key.persistent | _DELETED * (value is None)
        text = f"{key.name}\0{value or ''}"
        yield entry(kind.ATTRIBUTE, unit=key.nodeid, detail=flags, since=time, text=text)


def restore(table: Table, entries: Iterable[SnapshotEntry]) -> None:
    """Replace the table's contents with a snapshot.

    Raise ValueError or LookupError if the snapshot cannot belong to the table's configuration.
    """
    table.reset()
    floor: int | None = None
    recent: dict[Setting, int] = {}
    for entry in entries:
        kind, unit, instance, detail, flags, number, since, text, *_ = entry
        match kind:
            # The CLUSTER entries with flags precede the one without, which combines the stamps.
            case EntryKind.CLUSTER if flags == _FLOOR:
                floor = since
            case EntryKind.CLUSTER if flags == _LEFTOVER:
                table.leftover_nodes.add(unit)
            case EntryKind.CLUSTER if flags:
                recent[Setting(flags == _MAINTENANCE_STAMP, Entity(instance), unit)] = since
            case EntryKind.CLUSTER:
                table.admin_stamps = Stamps(since if floor is None else floor, recent)
                table.phase = Phase(detail)
                table.last_serial = number
                table.admin_time = since
            case EntryKind.NODE:
                table.nodes[unit] = NodeState(
                    ready=bool(detail & _READY),
                    fault=text,
                    unleased=bool((detail | flags) & _UNLEASED),
                    is_stuck=entry.is_stuck,
                )
            case EntryKind.UNIT:
                table.units[unit] = state = UnitState(Presence(detail), text, since=since)
                state.has_failed = bool(number & _HAS_FAILED)
                state.is_chosen = bool(number & _IS_CHOSEN)
                state.failback = Failback(number & _FAILBACK_MASK)
                if flags & _RECOVERING:
                    table.recovering.add(unit)
                if flags & _MAINTAINED:
                    table.maintained |= {table.cluster.units[unit].group}
            case EntryKind.REGISTRATION:
                table.units[unit].registered_on[instance] = number
            case EntryKind.ASSIGNMENT:
                done = bool(flags & _DONE)
                may_be_active = bool(flags & _MAY_BE_ACTIVE)
                assignment = Assignment(HaState(detail), number, done, may_be_active, since)
                assignment.must_restart = bool(flags & _MUST_RESTART)
                assignment.stop_cause = StopCause(flags >> _STOP_CAUSE_SHIFT & _STOP_CAUSE_MASK)
                table.assignments[instance][unit] = table.unit_assignments[unit][instance] = assignment
            case EntryKind.PLANNED:
                table.plan[instance][unit] = HaState(detail)
            case EntryKind.ADMIN:
                table.admin[Entity(instance), unit] = Admin(detail)
            case EntryKind.MAINTENANCE:
                table.maintenance.add(unit)
            case EntryKind.AWAITED_LEFTOVER:
                table.awaited_leftovers.setdefault(instance, set()).add(unit)
            case EntryKind.HANDOVER:
                table.handovers[instance] = text
            case EntryKind.ATTRIBUTE:
                name, _, value = text.partition("\0")
                key = AttributeKey(unit, name, bool(detail & _PERSISTENT))
                table.attributes[key] = Attribute(None if detail & _DELETED else value, since)
