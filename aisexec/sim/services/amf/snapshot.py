"""The snapshot of a node's AMF state that the checkers compare."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from aisexec.services.amf.codec import snapshot
from aisexec.services.amf.engine import Amf
from aisexec.services.amf.messages import EntryKind, SnapshotEntry
from aisexec.services.amf.model import Unit
from aisexec.services.amf.table.records import Phase
from aisexec.services.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState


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
    has_admin_state: bool = False
    """True if an operator has locked something or turned on maintenance."""
    is_gathering: bool = False
    """True while the cluster's startup waits for nodes."""
    stranded: frozenset[str] = frozenset()
    """The services that may run on a node lost in maintenance, until an operator declares it gone."""
    digest: int = 1
    """The digest of the node's amf.conf, or 0 if it differs from the cluster's."""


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
        bool(table.admin or table.maintenance),
        table.phase is Phase.GATHERING,
        frozenset(instance.label for instance in cluster.instances if _is_stranded(table, instance.number)),
        cluster.digest if engine.status.participates else 0,
    )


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
