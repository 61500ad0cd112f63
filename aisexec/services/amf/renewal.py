"""The table for another amf.conf: what is the same in both goes on undisturbed.

All nodes take the new file at the same place in the order of messages, so all come to the same table.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from aisexec.services.amf.model import Cluster, Group, Instance, Unit
from aisexec.services.amf.table import NodeState, Table
from aisexec_ipc.layouts.amf import Entity


def renewed(old: Table, cluster: Cluster, *, waits: bool = True) -> Table:
    """Entities are known by their names.  waits: see `_wait_for_old`; not before version 1.3.3."""
    new = Table(cluster, present=old.present, strangers=old.strangers, decides=old.decides)
    new.attributes = old.attributes
    new.phase, new.number, new.ordered_at = old.phase, old.number, old.ordered_at
    new.maintenance, new.failovers, new.switchovers = old.maintenance, old.failovers, old.switchovers
    new.nodes = {node.nodeid: old.nodes.get(node.nodeid) or NodeState() for node in cluster.nodes}
    units = _places(old.cluster.units, cluster.units)
    instances = _places(old.cluster.instances, cluster.instances)
    groups = _places(old.cluster.groups, cluster.groups)
    _take_states(old, new, units, instances, groups)
    for event in old.history:
        places = instances if event.entity is Entity.INSTANCE else units
        if event.unit in units and event.number in places:
            new.history.append(replace(event, unit=units[event.unit], number=places[event.number]))
    for before, after in instances.items():
        new.plan[after] = {units[unit]: role for unit, role in old.plan[before].items() if unit in units}
        for unit, given in old.given[before].items():
            if unit in units:
                new.given[after][units[unit]] = new.given_to[units[unit]][after] = given
            elif given.hot:
                new.leftovers.setdefault(after, set()).add(old.cluster.units[unit].nodeid)
        if before in old.leftovers:
            new.leftovers.setdefault(after, set()).update(old.leftovers[before])
    if waits or len(old.present) == 1:
        _wait_for_old(old, new, instances)
    return new


def _wait_for_old(old: Table, new: Table, instances: Mapping[int, int]) -> None:
    """A new instance may be an old one by another name, or run where the lost partner is."""
    if old.kept is not None:
        new.kept = frozenset(instances[number] for number in old.kept & instances.keys())
    nodes: set[int] = set()
    for number in set(range(len(old.given))) - instances.keys():
        hot = (old.cluster.units[unit].nodeid for unit, given in old.given[number].items() if given.hot)
        nodes.update(filter(None, hot), old.leftovers.get(number, ()))
    for number in set(range(len(new.given))) - set(instances.values()) if nodes else ():
        new.leftovers[number] = set(nodes)


def _take_states(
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
            state.fault = ""  # it may have been mended by that
        new.units[after] = state
    places = {Entity.UNIT: units, Entity.INSTANCE: instances, Entity.GROUP: groups}
    for (entity, number), admin in old.admin.items():
        known = places.get(entity)
        if known is None or number in known:
            new.admin[entity, number if known is None else known[number]] = admin


def _places(old: Iterable[Unit | Instance | Group], new: Iterable[Unit | Instance | Group]) -> dict[int, int]:
    """Old numbers to new ones, of what is in both."""
    numbers = {one.name: one.number for one in new}
    return {one.number: numbers[one.name] for one in old if one.name in numbers}
