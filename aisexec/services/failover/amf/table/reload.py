"""Migration of the table to a reloaded amf.conf. Entities that are in both files keep their state.

All nodes load the new file at the same position in the message order, so they compute the same table.

A unit is recognised even after its node has been renamed.

The names of a `service` block's units and components contain the node's name, but a unit's identity is its
service and its node id.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.types.canonical import key_of, key_under_name
from aisexec.config.types.cluster import Cluster, Component, Group, Instance, Kind, Unit
from aisexec.services.base.programs import Held
from aisexec.services.failover.amf.table.fitness import forget_ignored_fitness
from aisexec.services.failover.amf.table.preferences import forget_ignored_preferences
from aisexec.services.failover.amf.table.records import NodeState
from aisexec.services.failover.amf.table.stamps import Stamps
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity

_NODE_PART: Final = re.compile(r",safSu=.*(?=,safSg=)")


def migrate(old: Table, cluster: Cluster, *, has_all_hellos: bool) -> Table:
    """Return the table for a new configuration, matching units by node id and other entities by name.

    An added instance might be a removed one under a new name, so added instances wait until the removed ones
    have stopped. If some member has no ledger, they wait only if this node is the only member or
    `has_all_hellos` is set. The caller sets it if every participating member has sent AMF's hello message in
    this ring, or if the reload comes from a change to the cluster's agreed definitions.
    """
    new = Table(cluster, present=old.present, mismatched=old.mismatched, may_assign=old.may_assign)
    new.attributes = old.attributes
    new.all_have_ledger = old.all_have_ledger
    new.is_splitting = old.is_splitting
    new.checksum = old.checksum
    new.protocol_level = old.protocol_level
    new.stopping = old.stopping
    new.shutdowns = old.shutdowns
    new.phase = old.phase
    new.last_serial = old.last_serial
    new.admin_time = old.admin_time
    new.maintenance = old.maintenance
    new.failovers = old.failovers
    new.switchovers = old.switchovers
    new.nodes = {node.nodeid: old.nodes.get(node.nodeid) or NodeState() for node in cluster.nodes}
    new.newcomers = (old.newcomers | (old.present - old.nodes.keys())).intersection(new.nodes)
    if cluster.any_node:
        new.nodes |= {nodeid: node for nodeid, node in old.nodes.items() if node.ready}
    units = match_units(old.cluster.units, cluster.units)
    instances = _renumbering(old.cluster.instances, cluster.instances)
    groups = _renumbering(old.cluster.groups, cluster.groups)
    _copy_states(old, new, units, instances, groups)
    forget_ignored_fitness(new)
    forget_ignored_preferences(new)
    for before, after in instances.items():
        new.plan[after] = {units[unit]: role for unit, role in old.plan[before].items() if unit in units}
        for unit, assignment in old.assignments[before].items():
            if unit in units:
                new.assignments[after][units[unit]] = new.unit_assignments[units[unit]][after] = assignment
            elif assignment.may_be_active:
                new.awaited_leftovers.setdefault(after, set()).add(old.cluster.units[unit].nodeid)
        if before in old.awaited_leftovers:
            new.awaited_leftovers.setdefault(after, set()).update(old.awaited_leftovers[before])
    if has_all_hellos or len(old.present) == 1 or old.all_have_ledger:
        _hold_back_new_instances(old, new, units, instances)
    return new


def _hold_back_new_instances(
    old: Table, new: Table, units: Mapping[int, int], instances: Mapping[int, int]
) -> None:
    """Keep the instances that this reload adds from starting while they might already be running.

    An added instance might be running on an absent node, or might be a removed instance under a new name. One
    reload can remove the old name and a later one add the new name. `Table.leftover_nodes` therefore
    remembers each node that ran a removed instance, until the node has stopped it or has been released.

    `units` and `instances` map old numbers to new ones, for the entities that are in both configurations.
    """
    if old.retained is not None:
        new.retained = frozenset(instances[number] for number in old.retained & instances.keys())
    nodes: set[int] = set()
    removed = set(range(len(old.assignments))) - instances.keys()
    for number in removed:
        active = (unit for unit, assignment in old.assignments[number].items() if assignment.may_be_active)
        hosts = (old.cluster.units[unit].nodeid for unit in active)
        nodes.update(filter(None, hosts), old.awaited_leftovers.get(number, ()))
    if old.all_have_ledger:
        nodes |= old.leftover_nodes | (old.unreleased - old.present)
        nodes |= _hosts_of_removed_steps(old, new, units)
        new.leftover_nodes = nodes
    if nodes:
        added = set(range(len(new.assignments))) - set(instances.values())
        for number in added:
            new.awaited_leftovers[number] = set(nodes)


def _hosts_of_removed_steps(old: Table, new: Table, units: Mapping[int, int]) -> set[int]:
    """Return the nodes that may still run a component that the reload has removed from its unit.

    The reload might have moved such a component into a new instance. That instance must not start until the
    leftover of the component has stopped.
    """
    nodes = set()
    for was in old.cluster.units:
        if was.nodeid and old.may_be_active(was.number):
            kept = []
            if was.number in units:
                now = with_component_names(new.cluster.units[units[was.number]], was.components)
                if now.components == was.components:
                    continue
                kept = [step.setup for step in now.components]
            if any(step.setup not in kept for step in was.components):
                nodes.add(was.nodeid)
    return nodes


def _copy_states(
    old: Table,
    new: Table,
    units: Mapping[int, int],
    instances: Mapping[int, int],
    groups: Mapping[int, int],
) -> None:
    for before, after in units.items():
        state = old.units[before]
        was, now = old.cluster.units[before], new.cluster.units[after]
        if was.components != with_component_names(now, was.components).components:
            # The unit's new configuration may have fixed the cause of its failure.
            state.fault = ""
            state.has_failed = False
        elif before in old.failures:  # the scheduler may run before the unit's node has repeated its count
            new.failures[after] = old.failures[before]
            if before in old.start_failures:
                new.start_failures[after] = old.start_failures[before]
        new.units[after] = state
        # A result from before a new leader check would count as a claim to be the leader.
        leader_check = new.cluster.groups[now.group].leader_check
        if before in old.fitness and leader_check in (None, old.cluster.groups[was.group].leader_check):
            new.fitness[after] = old.fitness[before]
        if before in old.rechecking:
            new.rechecking.add(after)
    numbers = {Entity.UNIT: units, Entity.INSTANCE: instances, Entity.GROUP: groups}
    for (entity, number), admin in old.admin.items():
        known = numbers.get(entity)
        if known is None or number in known:
            new.admin[entity, number if known is None else known[number]] = admin
    new.recovering = {units[number] for number in old.recovering & units.keys()}
    new.maintained = frozenset(groups[number] for number in old.maintained & groups.keys())
    recent = {}
    for setting, time in old.admin_stamps.recent.items():
        known = numbers.get(setting.entity)
        if known is None or setting.number in known:
            recent[setting if known is None else setting._replace(number=known[setting.number])] = time
    new.admin_stamps = Stamps(old.admin_stamps.floor, recent)


def _renumbering(old: Iterable[Instance | Group], new: Iterable[Instance | Group]) -> dict[int, int]:
    """Map the old numbers to the new ones, for the entities that are in both configurations."""
    numbers = {entity.name: entity.number for entity in new}
    return {entity.number: numbers[entity.name] for entity in old if entity.name in numbers}


def is_named_after_node(unit: Unit) -> bool:
    """Return True if a unit is renamed along with its node.

    An SA-aware unit never counts as renamed, because its name must not change.
    """
    return bool(unit.nodeid) and unit.name.startswith(f"safSu={unit.node},") and not unit.is_sa_aware


def match_units(old: Sequence[Unit], new: Sequence[Unit]) -> dict[int, int]:
    """Map the unit numbers from before a reload to those after it, even if a node has been renamed."""

    def place(unit: Unit) -> tuple[int, str] | None:
        is_placed = is_named_after_node(unit)
        return (unit.nodeid, unit.name.removeprefix(f"safSu={unit.node},")) if is_placed else None

    numbers = {(unit.name, unit.nodeid): unit.number for unit in new}
    pairs = ((unit.number, numbers.get((unit.name, unit.nodeid))) for unit in old)
    same = {before: after for before, after in pairs if after is not None}
    if len(same) in (len(old), len(new)):  # units are only added or only removed, so none is renamed
        return same
    places = {key: unit.number for unit in new if (key := place(unit))}
    found = {unit.number: places[key] for unit in old if (key := place(unit)) and key in places}
    taken = set(found.values())
    names = {unit.name: unit.number for unit in new if unit.number not in taken}
    by_name = {unit.number: names[unit.name] for unit in old if unit.name in names} | found
    return dict(sorted(by_name.items()))


def without_node(component: str) -> str:
    """Return the part of a component's name that survives the renaming of its node."""
    return _NODE_PART.sub("", component)


def with_names(unit: Unit, names: Iterable[str]) -> Unit:
    """Return a copy of the unit in which each component takes the matching name from `names`.

    Two names match if they differ at most in the name of the node.
    """
    known = {without_node(name): name for name in names} if is_named_after_node(unit) else {}
    wanted = [known.get(without_node(component.name), component.name) for component in unit.components]
    if wanted == [component.name for component in unit.components]:
        return unit
    named = (replace(component, name=name) for component, name in zip(unit.components, wanted, strict=True))
    return replace(unit, components=tuple(named))


def with_component_names(unit: Unit, earlier: Sequence[Component]) -> Unit:
    """Return a copy of the unit whose components keep the names that they have in `earlier`."""
    return unit if unit.components == earlier else with_names(unit, (step.name for step in earlier))


def under_held_names(unit: Unit, held: Iterable[Held]) -> list[Component]:
    """Return the programs of a unit that the guard holds under other names, with those names."""
    found = []
    for name, key, _ in held:
        for step in unit.components:
            if step.kind is not Kind.ADDRESS and _parent_of(name) == _parent_of(step.name):
                renamed = replace(step, name=name)
                if key_of(renamed) == key:
                    found.append(renamed)
    return found


def _parent_of(component: str) -> str:
    """Return a component's name without the parts for the component itself and for its node."""
    return without_node(component).partition(",")[2]


def held_addresses(unit: Unit, held: Iterable[Held]) -> list[Component]:
    """Return the addresses of a unit that the guard holds under other names, with those names.

    `held` are the steps of the unit's service. The guard reports only a hash, which includes the name.
    """
    keys = {name: key for name, key, _ in held}
    if not keys:
        return []
    found = []
    for step in unit.components:
        if step.kind is not Kind.ADDRESS:
            continue
        key_under = key_under_name(step)
        name = next((name for name in (step.name, *keys) if key_under(name) == keys.get(name)), None)
        if name is not None:
            del keys[name]
            if name != step.name:
                found.append(replace(step, name=name))
    return found
