"""An index of the `with`, `after`, `apart` and `prefer_apart` lines, built once for each amf.conf."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from aisexec.config.types.cluster import Cluster, Unit
from aisexec_ipc.structure import NamedTuple


class Ties(NamedTuple):
    """The relations between groups that affect placement. Except for `units`, the keys are group numbers."""

    order: Mapping[int, int]
    """Each group's position in a topological order: a group comes after those that it runs `with`."""
    followers: Mapping[int, tuple[int, ...]]
    """For each group, the groups that must run `with` it, directly or indirectly, sorted by `order`.

    The scheduler moves a group to another node if more of its followers can run there than on its current
    node. The list is empty for a group with several active copies, and leaves out `optional` groups.
    """
    excluded: Mapping[int, tuple[int, ...]]
    """For each group, the groups that must never be active on its node (`apart`, in either direction)."""
    yielding: Mapping[int, tuple[int, ...]]
    """For each group, the groups that must (`apart`) or should (`prefer_apart`) leave its node."""
    affected: Mapping[int, tuple[int, ...]]
    """For each group, the other groups whose placement might change when its state or plan changes."""
    units: Mapping[tuple[int, int], Unit]
    """The units by group number and node id."""
    needed: frozenset[int]
    """The groups that another group runs `after`."""
    elected: frozenset[int]
    """The groups whose node a `leader_check` chooses: their own, or that of a group that they run `with`."""
    dependents: Mapping[int, tuple[int, ...]]
    """For each group in `needed`, the groups that run directly `after` it, in ascending order."""
    replicas: tuple[Unit, ...]
    """The units that have a replica."""
    under_primaries: frozenset[int]
    """The groups whose move could move a primary.

    These are the groups with replicas, and all that they run `with` or `after`, or must leave a node to.
    """
    has_node_checks: bool


def index_ties(cluster: Cluster) -> Ties:
    """Return the relations between the groups of a configuration."""
    groups = cluster.groups
    leaders = {
        group.number: _reachable([group.number], lambda number: groups[number].beside) for group in groups
    }
    # A group's leaders are the groups that it runs `with`, directly or indirectly. If A runs with B, then A's
    # leaders include B and all of B's leaders. Sorting by the count of leaders therefore puts B before A.
    ordered = sorted(groups, key=lambda group: len(leaders[group.number]))
    followers: dict[int, list[int]] = {group.number: [] for group in groups}
    excluded: dict[int, list[int]] = {group.number: [] for group in groups}
    yielding: dict[int, list[int]] = {group.number: [] for group in groups}
    for group in ordered:
        pulled = _reachable(
            [group.number], lambda number: () if groups[number].optional else groups[number].beside
        )
        for other in pulled:
            if groups[other].is_single_copy:
                followers[other].append(group.number)
        for other in group.apart:
            excluded[other].append(group.number)
            excluded[group.number].append(other)
        for other in group.avoided:
            yielding[other].append(group.number)
    affected = {}
    dependents: dict[int, list[int]] = {}
    for group in groups:
        for other in set(group.needs):
            dependents.setdefault(other, []).append(group.number)
        partners = {*group.avoided, *yielding[group.number]}
        near = {group.number, *partners, *followers[group.number]}
        found = partners.union(*(leaders[number] for number in near)) - {group.number}
        affected[group.number] = sorted(found)
    checked = {group.number for group in groups if group.leader_check}
    replicas = tuple(unit for unit in cluster.units if unit.replica is not None)
    replicated = {unit.group for unit in replicas}
    under_primaries = replicated | _reachable(
        replicated, lambda number: (*groups[number].beside, *groups[number].needs, *groups[number].apart)
    )
    return Ties(
        order={group.number: place for place, group in enumerate(ordered)},
        followers=_frozen(followers),
        excluded=_frozen(excluded),
        yielding=_frozen(yielding),
        affected=_frozen(affected),
        units={(unit.group, unit.nodeid): unit for unit in cluster.units},
        needed=frozenset(dependents),
        elected=frozenset(number for number in leaders if number in checked or leaders[number] & checked),
        dependents=_frozen(dependents),
        replicas=replicas,
        under_primaries=frozenset(under_primaries),
        has_node_checks=any(group.node_checks for group in groups),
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
