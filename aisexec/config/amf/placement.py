"""Parse the lines that decide where and whether a service runs: `apart`, `prefer_apart`, `optional`,
`failback` and `enabled`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder, looks_like_time
from aisexec.config.amf.grammar import Item
from aisexec.config.types.cluster import Group

SEPARATIONS: Final = ("apart", "prefer_apart")
PLACEMENT_KEYS: Final = (*SEPARATIONS, "optional", "failback", "enabled")

FAILBACK_DELAY_MAX: Final = 7 * 24 * 3600.0
"""The longest failback delay in seconds."""

_FLAGS: Final = {"yes": True, "true": True, "on": True, "no": False, "false": False, "off": False}


def with_placement(group: Group, items: Mapping[str, Item], builder: Builder) -> Group:
    """Return the group with the options that name no other service."""
    optional = flag(items.get("optional"), builder, default=False)
    if optional and "with" not in items:
        what, write = "optional applies only to a service that runs with another", "add 'with = SERVICE'"
        builder.problems.error(items["optional"].where, what, f"{write}, or remove the line")
    enabled = flag(items.get("enabled"), builder, default=True)
    return replace(group, optional=optional, enabled=enabled, failback=_delay(items.get("failback"), builder))


def flag(item: Item | None, builder: Builder, *, default: bool) -> bool:
    """Parse yes or no. Return `default` if the line is absent or invalid."""
    if item is not None and item.value.lower() not in _FLAGS:
        builder.problems.error(item.where, f"{item.key}: invalid value {item.value!r}", "write yes or no")
    return default if item is None else _FLAGS.get(item.value.lower(), default)


def _delay(item: Item | None, builder: Builder) -> float | None:
    if item is None:
        return None
    if item.value.lower() in _FLAGS:
        return 0.0 if _FLAGS[item.value.lower()] else None
    if not looks_like_time(item.value):
        what = f"failback: invalid value {item.value!r}"
        builder.problems.error(item.where, what, "write yes, no, or a delay such as 30s")
        return None
    seconds = builder.seconds(item, "s")
    if seconds is not None and seconds > FAILBACK_DELAY_MAX:
        what = f"failback: the delay is longer than {FAILBACK_DELAY_MAX / 3600:g}h"
        builder.problems.error(item.where, what, "write a shorter one, or failback = no")
    return seconds


def separate(lines: Sequence[tuple[Item, int, Sequence[int]]], builder: Builder) -> None:
    """Resolve separations. `lines` lists them in file order, each with its group and the named groups.

    A service gives way to those that it names. Where that would form a cycle, in which services could chase
    each other, the service that is later in the file gives way. A service also gives way to one that it
    needs. Services that move together have the same precedence.
    """
    groups = builder.groups
    team = _teams(groups)
    gives_way: dict[int, set[int]] = {number: set() for number in team}
    for group in groups:
        for other in (*group.beside, *group.needs):
            if not _reaches(gives_way, team[other], team[group.number]):
                gives_way[team[group.number]].add(team[other])
    for item, number, others in reversed(lines):
        for other in others:
            if _is_contradictory(item, groups[number], groups[other], team, builder):
                continue
            is_reversed = _reaches(gives_way, team[other], team[number])
            lower, higher = (other, number) if is_reversed else (number, other)
            gives_way[team[lower]].add(team[higher])
            strict, preferred = set(groups[lower].apart), set(groups[lower].prefers_apart)
            (strict if item.key == "apart" else preferred).add(higher)
            groups[lower] = replace(
                groups[lower], apart=tuple(sorted(strict)), prefers_apart=tuple(sorted(preferred - strict))
            )


def _teams(groups: Sequence[Group]) -> list[int]:
    """Return a number for each group, which is the same for groups that `with` binds to one node."""
    team = list(range(len(groups)))
    for group in groups:
        for other in group.beside:
            if groups[other].is_single_copy:
                old, new = team[group.number], team[other]
                team = [new if member == old else member for member in team]
    return team


def _reaches(edges: Mapping[int, set[int]], first: int, last: int) -> bool:
    seen, waiting = {first}, [first]
    while waiting:
        new = edges[waiting.pop()] - seen
        seen |= new
        waiting += new
    return last in seen


def _is_contradictory(item: Item, group: Group, other: Group, team: Sequence[int], builder: Builder) -> bool:
    """Report an error and return True if two services cannot be kept apart."""
    nodes = {builder.units[unit].nodeid for service in (group, other) for unit in service.units}
    is_bound = other.number in group.beside or group.number in other.beside
    if group is other:
        what, write = f"{group.label} cannot be apart from itself", "name another service"
    elif is_bound or team[group.number] == team[other.number]:
        what, write = f"'with' keeps {group.label} and {other.label} on one node", "remove one of the lines"
    elif any(builder.units[unit].is_sa_aware or not builder.units[unit].nodeid for unit in other.units):
        what, write = f"{other.label} is an AMF-aware application", "name an ordinary 'service' block"
    elif item.key == "apart" and len(nodes) == 1 and group.enabled and other.enabled:
        what, write = f"{group.label} and {other.label} have only one node", "add a node to one of them"
    else:
        return False
    builder.problems.error(item.where, f"{item.key}: {what}", write)
    return True
