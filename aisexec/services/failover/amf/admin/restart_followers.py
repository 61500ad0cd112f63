"""Finds the services that a rolling restart moves away from a copy, and the nodes to which they can move."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.admin.operations import validate_request
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.preferences import is_pinned_by_move
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec_ipc.layouts.amf import Entity, Operation, Presence
from aisexec_ipc.status.rolling import Follower


def followers(table: Table, copies: Group) -> Iterator[Follower]:
    """Yield the services that run `with` a copy, except those that the move of another one takes along."""
    # `Ties.followers` leaves out optional services and the followers of copies.
    direct: dict[int, list[int]] = defaultdict(list)
    for group in table.cluster.groups:
        for number in group.beside:
            direct[number].append(group.number)

    def followers_of(leader: Group) -> Iterator[Group]:
        return reachable(table, leader, lambda other: direct[other.number])

    movable = {group.number: group for group in followers_of(copies) if has_single_active(group)}
    needed = set(with_dependencies(table.cluster, [copies.number]))
    for group in movable.values():
        if not movable.keys().isdisjoint(group.beside):
            continue
        family = [group, *followers_of(group)]
        is_needed = any(member.number in needed for member in family)
        refusal = f"its move would stop all copies of {copies.label}" if is_needed else ""
        for instance in group.instances:
            for number, role in table.plan[instance].items():
                if role is ACTIVE:
                    yield _describe(table, instance, table.cluster.units[number], family, refusal)


def is_working(table: Table, unit: int) -> bool:
    """Return True if a unit runs, and has confirmed its roles."""
    is_interrupted = unit in table.troubles and table.troubles[unit].has_failed
    is_confirmed = all(has.done for has in table.unit_assignments[unit].values())
    return is_confirmed and not is_interrupted and table.units[unit].presence is Presence.INSTANTIATED


def _describe(table: Table, instance: int, source: Unit, family: list[Group], refusal: str) -> Follower:
    cluster = table.cluster
    group = cluster.groups[source.group]
    moving = [member for member in family if table.occupies(member, source.nodeid)]
    units = (table.ties.units[member.number, source.nodeid].number for member in moving)
    targets = (cluster.units[number] for number in group.units if number != source.number)
    return Follower(
        name=cluster.instances[instance].name,
        label=cluster.instances[instance].label,
        node=source.node,
        is_working=all(table.may_be_active(unit) and is_working(table, unit) for unit in units),
        returns=is_pinned_by_move(table, group),
        move_refusals={unit.node: refusal or _refusal(table, instance, moving, unit) for unit in targets},
    )


def _refusal(table: Table, instance: int, moving: list[Group], target: Unit) -> str:
    """Return why a move would be refused, or would stop or displace another service."""
    for member in moving:
        unit = table.ties.units.get((member.number, target.nodeid))
        if unit is None or any(table.own_obstacles(unit)):
            return f"{member.label} cannot run there"
        # Two copies of one service would only change places.
        for number in (member.number, *table.ties.excluded[member.number]):
            if table.occupies(other := table.cluster.groups[number], target.nodeid):
                return f"{other.label} runs there"
    move = AdminCommand(Operation.SI_SWAP, EntityRef(Entity.INSTANCE, instance), target.nodeid)
    return validate_request(table, move).reason
