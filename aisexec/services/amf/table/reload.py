"""Migration of the table to a reloaded amf.conf. Entities that are in both files keep their state.

All nodes load the new file at the same position in the message order, so they compute the same table.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from aisexec.services.amf.model import Cluster, Group, Instance, Unit
from aisexec.services.amf.table.records import NodeState
from aisexec.services.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity


def migrate(old: Table, cluster: Cluster, *, has_all_hellos: bool) -> Table:
    """Return the table for a new configuration, matching entities by name.

    New instances are held back until removed ones have stopped, but only if every member's `Hello` has
    arrived or this node is alone. All releases must use this same condition, or their tables would diverge.
    """
    new = Table(cluster, present=old.present, mismatched=old.mismatched, may_assign=old.may_assign)
    new.attributes = old.attributes
    new.phase, new.last_serial, new.admin_time = old.phase, old.last_serial, old.admin_time
    new.maintenance, new.failovers, new.switchovers = old.maintenance, old.failovers, old.switchovers
    new.nodes = {node.nodeid: old.nodes.get(node.nodeid) or NodeState() for node in cluster.nodes}
    units = _renumbering(old.cluster.units, cluster.units)
    instances = _renumbering(old.cluster.instances, cluster.instances)
    groups = _renumbering(old.cluster.groups, cluster.groups)
    _copy_states(old, new, units, instances, groups)
    for event in old.history:
        numbers = instances if event.entity is Entity.INSTANCE else units
        if event.unit in units and event.number in numbers:
            new.history.append(replace(event, unit=units[event.unit], number=numbers[event.number]))
    for before, after in instances.items():
        new.plan[after] = {units[unit]: role for unit, role in old.plan[before].items() if unit in units}
        for unit, assignment in old.assignments[before].items():
            if unit in units:
                new.assignments[after][units[unit]] = new.unit_assignments[units[unit]][after] = assignment
            elif assignment.may_be_active:
                new.orphans.setdefault(after, set()).add(old.cluster.units[unit].nodeid)
        if before in old.orphans:
            new.orphans.setdefault(after, set()).update(old.orphans[before])
    if has_all_hellos or len(old.present) == 1:
        _hold_back_new_instances(old, new, instances)
    return new


def _hold_back_new_instances(old: Table, new: Table, instances: Mapping[int, int]) -> None:
    """Keep new instances from starting while they may already be running.

    A new instance may be a removed one under a new name, or may be running on a lost peer.
    """
    if old.retained is not None:
        new.retained = frozenset(instances[number] for number in old.retained & instances.keys())
    nodes: set[int] = set()
    for number in set(range(len(old.assignments))) - instances.keys():
        hosts = (
            old.cluster.units[unit].nodeid
            for unit, assignment in old.assignments[number].items()
            if assignment.may_be_active
        )
        nodes.update(filter(None, hosts), old.orphans.get(number, ()))
    for number in set(range(len(new.assignments))) - set(instances.values()) if nodes else ():
        new.orphans[number] = set(nodes)


def _copy_states(
    old: Table,
    new: Table,
    units: Mapping[int, int],
    instances: Mapping[int, int],
    groups: Mapping[int, int],
) -> None:
    for before, after in units.items():
        state = old.units[before]
        changed = old.cluster.units[before].components != new.cluster.units[after].components
        if changed:
            state.fault = ""  # the change may have fixed the cause
        new.units[after] = state
    numbers = {Entity.UNIT: units, Entity.INSTANCE: instances, Entity.GROUP: groups}
    for (entity, number), admin in old.admin.items():
        known = numbers.get(entity)
        if known is None or number in known:
            new.admin[entity, number if known is None else known[number]] = admin


def _renumbering(
    old: Iterable[Unit | Instance | Group], new: Iterable[Unit | Instance | Group]
) -> dict[int, int]:
    """Map the old numbers to the new ones, for the entities that are in both configurations."""
    numbers = {one.name: one.number for one in new}
    return {one.number: numbers[one.name] for one in old if one.name in numbers}
