"""The snapshot of a node's AMF state that the checkers compare."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

from aisexec.config.types.cluster import Group, Instance, Unit
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.health.service import service_health
from aisexec.services.failover.amf.messages import EntryKind, SnapshotEntry
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.failover.amf.table.snapshot import snapshot
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.entries import Entry
from aisexec_ipc.layouts.amf import Entity, HaState
from aisexec_ipc.status.health import ServiceHealth
from aisexec_tools.sim.services.amf.cluster import COUNTED
from aisexec_tools.sim.services.amf.truthful import JUDGED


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
    """The services that are locked or in maintenance, or that have a unit on a node in maintenance."""
    locked: Mapping[str, int] = MappingProxyType({})
    """The number of units of each service that would be usable if they or their nodes were not locked."""
    without_data: frozenset[str] = frozenset()
    """The replicated services for which the node claims to have no current replica. See promotable.py."""
    quorate: bool = True
    """The quorum provider's verdict, or True without one. A ring can gain quorum after it has formed."""
    health: tuple[ServiceHealth, ...] = ()
    """What the node reports about each service, or last reported before it noticed that its ring broke."""
    history: tuple[Entry, ...] = ()
    differences: int = 0
    """How often the daemon has found that a member's checksum of assignments differs from its own."""


def hold(engine: Amf, pids: Mapping[int, int]) -> AmfSnapshot:
    """Return the snapshot of an engine's state."""
    table, cluster = engine.table, engine.table.cluster
    entries = (entry for entry in snapshot(table) if entry.kind is not EntryKind.HANDOVER)
    view = replace(engine.health.view(), is_synchronised=engine.status.synchronised)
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
                assignment.role is HaState.STANDBY
                for assignment in table.assignments[instance.number].values()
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
        without_data=frozenset(group.label for group in cluster.groups if _lacks_data(table, group)),
        quorate=engine.context.quorate or not engine.context.options.votequorum,
        health=tuple(service_health(view, instance) for instance in cluster.instances),
        history=tuple(engine.history.store.entries),
        differences=engine.checksums.differences,
    )


class StatusSample(NamedTuple):
    """What a node reports about the JUDGED services at some moment."""

    quorate: bool
    digest: int
    health: tuple[ServiceHealth, ...]
    migration_threshold: int = 0
    """That of the service COUNTED, or 0 if amf.conf lacks that service."""
    failure_timeout: float = 0.0


def sample(engine: Amf) -> StatusSample:
    """Return what `aisctl status` would show now."""
    view, cluster, context = engine.health.view(), engine.table.cluster, engine.context
    health = tuple(
        service_health(view, instance) for instance in cluster.instances if instance.label in JUDGED
    )
    found = StatusSample(context.quorate or not context.options.votequorum, cluster.digest, health)
    for group in (group for group in cluster.groups if group.label == COUNTED):
        return StatusSample(*found[:3], group.migration_threshold, group.failure_timeout)
    return found


def _lacks_data(table: Table, group: Group) -> bool:
    if not table.guards_replicas(group):
        return False
    if not table.is_record_certain(group):
        return not table.nodes_of(group) <= table.present
    current = table.replica_record(group).current
    units = (table.cluster.units[number] for number in group.units)
    return not any(unit.nodeid in current and table.is_in_service(unit) for unit in units)


def _settings(table: Table) -> Iterator[tuple[str, str]]:
    cluster = table.cluster
    for entity, number in table.admin:
        if entity is Entity.INSTANCE:
            yield "locked", cluster.instances[number].name
        elif entity is Entity.GROUP:
            yield "locked", cluster.groups[number].name
        elif entity is Entity.UNIT:
            unit = cluster.units[number]
            yield "locked", f"{cluster.groups[unit.group].label}/{unit.node.replace('host', 'node')}"
        elif entity in (Entity.CLUSTER, Entity.NODE):
            yield "locked", f"node{number}" if entity is Entity.NODE else "cluster"
    for nodeid in table.maintenance:
        yield "maintenance", f"node{nodeid}" if nodeid else "cluster"
    for number in (instance for group in table.maintained for instance in cluster.groups[group].instances):
        yield "maintenance", cluster.instances[number].name


def _is_suspended(table: Table, instance: Instance) -> bool:
    whole = (Entity.CLUSTER, 0), (Entity.GROUP, instance.group), (Entity.INSTANCE, instance.number)
    nodes = (table.cluster.units[number].nodeid for number in table.cluster.groups[instance.group].units)
    is_maintained = instance.group in table.maintained or any(map(table.is_in_maintenance, nodes))
    return is_maintained or any(entity in table.admin for entity in whole)


def _is_locked(table: Table, unit: Unit) -> bool:
    own = (Entity.UNIT, unit.number), (Entity.NODE, unit.nodeid)
    return _is_usable(table, unit) and any(entity in table.admin for entity in own)


def _is_stranded(table: Table, instance: int) -> bool:
    unleased = table.unleased
    if table.phase is Phase.GATHERING:  # no node knows yet what the unleased nodes run
        return bool(unleased)
    units = (
        table.cluster.units[unit]
        for unit, assignment in table.assignments[instance].items()
        if assignment.may_be_active
    )
    return any(unit.nodeid in unleased for unit in units)


def _is_usable(table: Table, unit: Unit) -> bool:
    return unit.nodeid in table.present and not table.units[unit.number].fault
