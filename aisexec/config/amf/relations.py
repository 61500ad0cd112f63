"""Resolve the constraints between services: colocation (`with`), ordering (`after`) and separation."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.placement import SEPARATIONS, separate
from aisexec.config.types.cluster import ALL, Group

MEMBERS: Final = {"with": "beside", "after": "needs", "restart_with": "restarts_with"}
"""The field of Group that each keyword sets."""


def relate(builder: Builder) -> None:
    """Resolve all constraints. Call this after every service is added, since a line may name a later service.
    """
    numbers = {group.label: group.number for group in reversed(builder.groups)}
    for key, member in MEMBERS.items():
        items = {service: item for item, service in builder.relations if item.key == key}
        others = {service: _others(item, numbers, builder) for service, item in items.items()}
        for service, item in items.items():
            if cycle := _find_cycle(service, others):
                what = f"{key} = {item.value} forms a cycle: {' -> '.join(cycle)}"
                builder.problems.error(item.where, what, "remove one of these lines")
                break
        for service in items.keys() & numbers.keys():
            known = tuple(numbers[other] for other in others[service])
            group = replace(builder.groups[numbers[service]], **{member: known})  # type: ignore[arg-type]
            builder.groups[group.number] = group
            if key == "with":
                _check_nodes(group, items[service], builder)
            elif key == "restart_with":
                _check_restarts(group, items[service], builder)
    lines = [
        (item, numbers[service], [numbers[other] for other in _others(item, numbers, builder)])
        for item, service in builder.relations
        if item.key in SEPARATIONS
    ]
    separate(lines, builder)


def _others(item: Item, numbers: Mapping[str, int], builder: Builder) -> list[str]:
    names = item.value.replace(",", " ").split()
    for name in names:
        if name not in numbers and not builder.has_service(name):
            what = f"{item.key}: there is no service {name!r}"
            builder.problems.error(item.where, what, suggest(name, numbers))
    if not names:
        builder.problems.error(item.where, f"{item.key} is empty", "write the name of a service")
    return [name for name in dict.fromkeys(names) if name in numbers]


def _find_cycle(first: str, others: Mapping[str, list[str]]) -> list[str]:
    """Return a path of dependencies from `first` back to itself, or [] if there is no such cycle."""
    paths, seen = [[first]], set()
    while paths:
        path = paths.pop()
        for other in others.get(path[-1], ()):
            if other == first:
                return [*path, first]
            if other not in seen:
                seen.add(other)
                paths.append([*path, other])
    return []


def _check_restarts(group: Group, item: Item, builder: Builder) -> None:
    """Check that a service restarts only with services that it starts after."""
    for other in (builder.groups[number] for number in group.restarts_with if number not in group.needs):
        what = f"restart_with: {group.label} does not start after {other.label}"
        builder.problems.error(item.where, what, f"name {other.label} in an 'after' line too")


def _check_nodes(group: Group, item: Item, builder: Builder) -> None:
    """Check that a service shares a node with each service it is colocated with, and has no more copies."""
    for number in group.beside:
        other = builder.groups[number]
        here, there = ({builder.units[unit].node for unit in one.units} for one in (group, other))
        if not here & there:
            what = f"{group.label} cannot run on any node: it has no node in common with {other.label}"
            builder.problems.error(item.where, what, f"write nodes = {' '.join(sorted(there))}")
        if group.failback is not None and other.is_single_copy:
            what = f"failback has no effect on {group.label}, which runs wherever {other.label} does"
            builder.problems.warning(item.where, what, f"move the failback line to {other.label}")
        if other.active != ALL and not 0 < group.active <= other.active:
            what = f"{group.label} has more copies than {other.label}, but may run only where that runs"
            write = "give both services the same number of copies"
            builder.problems.error(item.where, what, write)
