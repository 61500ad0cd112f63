"""Dependencies between groups: colocation (`with` in amf.conf) and start order (`after`).

Suppose that `shop` runs `with` `db`. A replicated `db` moves only to a replica that can be promoted. While
any member has no quorum provider, `shop` never moves `db`. A node on which `shop` has failed is tried again
after a clear, a move of `db` to it, a change of the steps of `shop`, or its restart. It is also tried if
`shop` fails after it has worked elsewhere for 20 minutes.

A failure of `shop` does not count while `db` is not up on its node, even without `after`. So it neither
shortens a planned stop of `db` nor moves it, and `shop` restarts only after `db`.
<!-- promise: amf-follower-waits --> Failures count as usual if `shop` is `optional`, if `db` has several
copies, or if `db` runs `after` `shop`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from aisexec.config.types.cluster import Cluster, Group
from aisexec.services.failover.amf.table.records import ACTIVE, Assignment, Plan
from aisexec_ipc.layouts.amf import HaState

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
    found: set[int] = set()
    waiting = list(groups)
    while waiting:
        if (number := waiting.pop()) not in found:
            found.add(number)
            waiting += (*cluster.groups[number].beside, *cluster.groups[number].needs)
    return found


def planned_units(group: Group, plan: Plan, role: HaState) -> Iterator[int]:
    """Yield the units that are planned to have a role, once for each of the group's instances."""
    for instance in group.instances:
        for unit, planned in plan[instance].items():
            if planned is role:
                yield unit


def missing_colocations(cluster: Cluster, group: Group, nodeid: int, plan: Plan) -> Iterator[str]:
    """Yield the services that a group must run `with` but that are not planned to be active on this node."""
    for number in group.beside:
        other = cluster.groups[number]
        if all(cluster.units[unit].nodeid != nodeid for unit in planned_units(other, plan, ACTIVE)):
            yield other.label


def stays_active(group: Group, plan: Plan, assignments: Assignments) -> bool:
    """Return True if a unit of the group is confirmed active and is planned to remain so."""
    for instance in group.instances:
        for unit, assignment in assignments[instance].items():
            is_running = assignment.role is ACTIVE and assignment.done and not assignment.must_restart
            if is_running and plan[instance].get(unit) is ACTIVE:
                return True
    return False


def is_active(group: Group, assignments: Assignments) -> bool:
    """Return True if a unit of the group is confirmed active, and has not been told to stop."""
    own = (assignment for instance in group.instances for assignment in assignments[instance].values())
    return any(assignment.role is ACTIVE and assignment.done for assignment in own)


def has_leaving_dependency(
    cluster: Cluster, group: Group, plan: Plan, assignments: Assignments, ends_chain: Callable[[Group], bool]
) -> bool:
    """Return True if the group runs `after` one that is still active but due to stop, directly or not.

    A dependency that has failed does not count, because no order of stops could keep it available. Nor does
    the search pass a group for which `ends_chain` holds.
    """
    if not group.needs or ends_chain(group):
        return False
    seen = set(group.needs)
    waiting = list(group.needs)
    while waiting:
        needed = cluster.groups[waiting.pop()]
        if not is_active(needed, assignments) or ends_chain(needed):
            continue
        if not stays_active(needed, plan, assignments):
            return True
        waiting += (number for number in needed.needs if number not in seen)
        seen.update(needed.needs)
    return False
