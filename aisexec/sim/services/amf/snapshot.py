"""The snapshot of a node's AMF state that the checkers compare."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import NamedTuple

from aisexec.services.amf.codec import snapshot
from aisexec.services.amf.engine import Amf
from aisexec.services.amf.messages import EntryKind, SnapshotEntry
from aisexec.services.amf.model import Instance, Unit
from aisexec.services.amf.table.records import Phase
from aisexec.services.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity, HaState


class AmfSnapshot(NamedTuple):
    """A node's table without history and timestamps, and a summary of each service."""

    entries: tuple[SnapshotEntry, ...]
    present: frozenset[int]
    may_assign: bool
    """True if the partition may assign every service, because no other node can be running any."""
    active: Mapping[str, int]
    """The number of active units of each service."""
    failed: Mapping[str, int]
    """The number of units of each service that are barred by a fault."""
    usable: Mapping[str, int] = MappingProxyType({})
    """The number of units of each service that are on a member and have no fault."""
    standby: Mapping[str, int] = MappingProxyType({})
    settings: frozenset[tuple[str, str]] = frozenset()
    """What operators have set, as ("locked" or "maintenance", name of the entity)."""
    is_gathering: bool = False
    """True while the cluster's startup waits for nodes."""
    stranded: frozenset[str] = frozenset()
    """The services that may run on a node lost in maintenance, until an operator declares it gone."""
    digest: int = 1
    """The digest of the node's amf.conf, or 0 if it differs from the cluster's."""
    suspended: frozenset[str] = frozenset()
    """The services that are locked as a whole, or that have a unit on a node in maintenance."""
    locked: Mapping[str, int] = MappingProxyType({})
    """The number of units of each service that would be usable if they or their nodes were not locked."""


def hold(engine: Amf, pids: Mapping[int, int]) -> AmfSnapshot:
    """Return the snapshot of an engine's state."""
    table, cluster = engine.table, engine.table.cluster
    entries = (entry for entry in snapshot(table) if entry.kind not in (EntryKind.HANDOVER, EntryKind.EVENT))
    known = tuple(entry._replace(since=0) for entry in entries)
    return AmfSnapshot(
        known,
        table.present,
        table.may_assign and table.retained is None and not table.mismatched,
        {instance.label: len(table.actives(instance.number)) for instance in cluster.instances},
        {group.label: sum(bool(table.units[n].fault) for n in group.units) for group in cluster.groups},
        {
            group.label: sum(_is_usable(table, cluster.units[number]) for number in group.units)
            for group in cluster.groups
        },
        {
            instance.label: sum(
                one.role is HaState.STANDBY for one in table.assignments[instance.number].values()
            )
            for instance in cluster.instances
        },
        frozenset(_settings(table)),
        table.phase is Phase.GATHERING,
        frozenset(instance.label for instance in cluster.instances if _is_stranded(table, instance.number)),
        cluster.digest if engine.status.participates else 0,
        frozenset(instance.label for instance in cluster.instances if _is_suspended(table, instance)),
        {
            group.label: sum(_is_locked(table, cluster.units[number]) for number in group.units)
            for group in cluster.groups
        },
    )


def _settings(table: Table) -> Iterator[tuple[str, str]]:
    cluster = table.cluster
    for entity, number in table.admin:
        if entity is Entity.INSTANCE:
            yield "locked", cluster.instances[number].name
        elif entity is Entity.UNIT:
            unit = cluster.units[number]
            yield "locked", f"{cluster.groups[unit.group].label}/{unit.node}"
        elif entity in (Entity.CLUSTER, Entity.NODE):
            yield "locked", f"node{number}" if entity is Entity.NODE else "cluster"
    for nodeid in table.maintenance:
        yield "maintenance", f"node{nodeid}" if nodeid else "cluster"


def _is_suspended(table: Table, instance: Instance) -> bool:
    whole = (Entity.CLUSTER, 0), (Entity.GROUP, instance.group), (Entity.INSTANCE, instance.number)
    nodes = (table.cluster.units[number].nodeid for number in table.cluster.groups[instance.group].units)
    return any(one in table.admin for one in whole) or any(map(table.is_in_maintenance, nodes))


def _is_locked(table: Table, unit: Unit) -> bool:
    own = (Entity.UNIT, unit.number), (Entity.NODE, unit.nodeid)
    return _is_usable(table, unit) and any(one in table.admin for one in own)


def _is_stranded(table: Table, instance: int) -> bool:
    unleased = table.unleased
    if table.phase is Phase.GATHERING:  # no node knows yet what the unleased nodes run
        return bool(unleased)
    units = (
        table.cluster.units[unit] for unit, one in table.assignments[instance].items() if one.may_be_active
    )
    return any(unit.nodeid in unleased for unit in units)


def _is_usable(table: Table, unit: Unit) -> bool:
    return unit.nodeid in table.present and not table.units[unit.number].fault
