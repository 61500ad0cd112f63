"""Dependencies between groups: colocation (`with` in amf.conf) and start order (`after`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from aisexec.config.types.cluster import Cluster, Group
from aisexec.services.failover.amf.table.records import ACTIVE, Assignment, Plan

Assignments = Sequence[Mapping[int, Assignment]]


def related_groups(cluster: Cluster) -> Mapping[int, tuple[int, ...]]:
    """Map each group to the groups that it depends on, or that depend on it, through `with` or `after`."""
    found: dict[int, dict[int, None]] = {}
    for group in cluster.groups:
        for other in (*group.beside, *group.needs):
            found.setdefault(group.number, {})[other] = None
            found.setdefault(other, {})[group.number] = None
    return {number: tuple(others) for number, others in found.items()}


def with_dependencies(cluster: Cluster, groups: Iterable[int]) -> set[int]:
    """Return the groups, and all that they run `with` or `after`, directly or not."""
    found, waiting = set[int](), list(groups)
    while waiting:
        if (number := waiting.pop()) not in found:
            found.add(number)
            waiting += (*cluster.groups[number].beside, *cluster.groups[number].needs)
    return found


def missing_colocations(cluster: Cluster, group: Group, nodeid: int, plan: Plan) -> Iterator[str]:
    """Yield the services that a group must run `with` but that are not planned to be active on this node."""
    for number in group.beside:
        other = cluster.groups[number]
        planned = ((unit, role) for instance in other.instances for unit, role in plan[instance].items())
        if nodeid not in {cluster.units[unit].nodeid for unit, role in planned if role is ACTIVE}:
            yield other.label


def stays_active(group: Group, plan: Plan, assignments: Assignments) -> bool:
    """Return True if a unit of the group is confirmed active and is planned to remain so."""
    return any(
        role is ACTIVE
        and (has := assignments[instance].get(unit)) is not None
        and has.role is role
        and has.done
        and not has.must_restart
        for instance in group.instances
        for unit, role in plan[instance].items()
    )


def waits_for_dependents(
    group: Group, dependents: Iterable[Group], plan: Plan, assignments: Assignments
) -> bool:
    """Return True if the group is due to stop but must wait for a group that runs `after` it."""
    instances = (instance for other in dependents for instance in other.instances)
    in_use = any(has.may_be_active for instance in instances for has in assignments[instance].values())
    return in_use and not stays_active(group, plan, assignments)
