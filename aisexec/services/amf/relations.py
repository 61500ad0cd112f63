"""Groups that are active beside others, and behind them: `with` and `after` of amf.conf."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from aisexec.services.amf.assign import Plan
from aisexec.services.amf.model import Cluster, Group
from aisexec_ipc.layouts.amf import HaState


class Given(Protocol):
    """What a unit is told to be for an instance: see aisexec.services.amf.table."""

    role: HaState
    done: bool
    hot: bool


def related(cluster: Cluster) -> Mapping[int, tuple[int, ...]]:
    """For each group those that have to be looked at when something has changed for it."""
    found: dict[int, dict[int, None]] = {}
    for group in cluster.groups:
        for other in (*group.beside, *group.needs):
            found.setdefault(group.number, {})[other] = None
            found.setdefault(other, {})[group.number] = None
    return {number: tuple(others) for number, others in found.items()}


def depth(cluster: Cluster, group: Group) -> int:
    """Groups that are to be beside others have a greater one than these."""
    return max((depth(cluster, cluster.groups[other]) + 1 for other in group.beside), default=0)


def missing(cluster: Cluster, group: Group, nodeid: int, plan: Plan) -> Iterator[str]:
    """What it is to be beside, and is not planned for this node."""
    for number in group.beside:
        other = cluster.groups[number]
        planned = ((unit, role) for one in other.instances for unit, role in plan[one].items())
        nodes = {cluster.units[unit].nodeid for unit, role in planned if role is HaState.ACTIVE}
        if nodeid not in nodes:
            yield other.label


def waits_for(
    cluster: Cluster, group: Group, plan: Plan, given: Sequence[Mapping[int, Given]]
) -> Iterator[str]:
    """What it needs, and does not run, or is about to stop."""
    for number in group.needs:
        if not _stands(cluster.groups[number], plan, given):
            yield cluster.groups[number].label


def _stands(group: Group, plan: Plan, given: Sequence[Mapping[int, Given]]) -> bool:
    """Somebody is active for it, and stays so."""
    planned = ((given[one].get(unit), role) for one in group.instances for unit, role in plan[one].items())
    return any(
        role is HaState.ACTIVE and has is not None and has.role is role and has.done for has, role in planned
    )


def is_held_up(cluster: Cluster, group: Group, plan: Plan, given: Sequence[Mapping[int, Given]]) -> bool:
    """It has to stop, and others that need it have not stopped yet."""
    users = [other for other in cluster.groups if group.number in other.needs]
    busy = any(unit.hot for other in users for one in other.instances for unit in given[one].values())
    return busy and not _stands(group, plan, given)
