"""An index of the `with`, `after`, `apart` and `prefer_apart` lines, built once for each amf.conf."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from aisexec.config.types.cluster import Cluster, Unit


class Ties(NamedTuple):
    """The groups that bear on each group's placement. Each mapping is keyed by group number."""

    order: Mapping[int, int]
    """The position of each group when every group is listed after those that it runs `with`."""
    followers: Mapping[int, tuple[int, ...]]
    """The groups that take a single-copy group along if they cannot run on its node, sorted by `order`."""
    excluded: Mapping[int, tuple[int, ...]]
    """The groups that must never be active on the same node, whichever of the two gives way."""
    yielding: Mapping[int, tuple[int, ...]]
    """The groups that give way to the group, strictly or by preference."""
    affected: Mapping[int, tuple[int, ...]]
    """The groups whose placement may change when the group's state or plan does."""
    units: Mapping[tuple[int, int], Unit]
    """The units by group number and node id."""
    needed: frozenset[int]
    """The groups that another group runs `after`."""


def index_ties(cluster: Cluster) -> Ties:
    """Return the index of a configuration."""
    groups = cluster.groups
    leaders = {one.number: _reachable([one.number], lambda number: groups[number].beside) for one in groups}
    # A group has more direct and indirect leaders than any of its leaders has.
    ordered = sorted(groups, key=lambda one: len(leaders[one.number]))
    followers: dict[int, list[int]] = {one.number: [] for one in groups}
    excluded: dict[int, list[int]] = {one.number: [] for one in groups}
    yielding: dict[int, list[int]] = {one.number: [] for one in groups}
    for group in ordered:
        pulled = _reachable([group.number], lambda one: () if groups[one].optional else groups[one].beside)
        for other in pulled:
            if groups[other].is_single_copy:
                followers[other].append(group.number)
        for other in group.apart:
            excluded[other].append(group.number)
            excluded[group.number].append(other)
        for other in group.avoided:
            yielding[other].append(group.number)
    affected = {}
    for group in groups:
        partners = {*group.avoided, *yielding[group.number]}
        near = {group.number, *partners, *followers[group.number]}
        found = partners.union(*(leaders[one] for one in near)) - {group.number}
        affected[group.number] = sorted(found)
    return Ties(
        {group.number: place for place, group in enumerate(ordered)},
        _frozen(followers),
        _frozen(excluded),
        _frozen(yielding),
        _frozen(affected),
        {(unit.group, unit.nodeid): unit for unit in cluster.units},
        frozenset(number for group in groups for number in group.needs),
    )


def _reachable(first: Iterable[int], neighbours: Callable[[int], Iterable[int]]) -> set[int]:
    found: set[int] = set()
    waiting = list(first)
    while waiting:
        new = set(neighbours(waiting.pop())) - found
        found |= new
        waiting += new
    return found


def _frozen(lists: Mapping[int, list[int]]) -> Mapping[int, tuple[int, ...]]:
    return {number: tuple(others) for number, others in lists.items()}
