"""Recognising a unit after its node has been renamed.

The names of a `service` block's units and components contain the node's name, but a unit's identity is its
service and its node id.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.types.canonical import key_of, key_under_name
from aisexec.config.types.cluster import Component, Kind, Unit
from aisexec.services.base.programs import Held

_NODE_PART: Final = re.compile(r",safSu=.*(?=,safSg=)")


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
