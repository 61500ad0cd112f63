"""Refuses an operator's move if the service has a leader of its own, or would find no successor."""

from __future__ import annotations

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.names import EntityRef, units_of
from aisexec.services.failover.amf.table.forecast import plan_without
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.failover.amf.table.role_checks import takeover_doubt
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.advice import Advice, aisctl


def tie_to_leader(table: Table, own: Group) -> str:
    """Return why only a change of the leader can move a service, or "" if the cluster can move it."""
    for group in _with_colocated(table, own):
        if group.leader_check is not None:
            subject = "it" if group is own else f"it runs with {group.label}, which"
            how = f"run: {group.switchover}" if group.switchover else "use the program that elects it"
            return f"{subject} follows a leader that the cluster does not choose. To change the leader, {how}"
    return ""


def danger_of_leaving(table: Table, target: EntityRef) -> str:
    """Return why locking a node or a unit would leave a service to nodes that cannot take it over."""
    if target.entity not in (Entity.NODE, Entity.UNIT):
        return ""
    cluster = table.cluster
    units = (cluster.units[number] for number in units_of(cluster, target))
    locked = {unit.group: unit.nodeid for unit in units if unit.nodeid in table.present}
    for group in cluster.groups:
        # Without a takeover check, only a mount that would make the start wait raises a doubt.
        if not any(takeover_doubt(table, cluster.units[number]) for number in group.units):
            continue
        family = sorted(_with_colocated(table, group), key=lambda other: table.ties.order[other.number])
        nodes = {locked[other.number] for other in family if other.number in locked}
        if not any(table.occupies(group, nodeid) for nodeid in nodes):
            continue
        roles = plan_without(table, family, nodes)[group.instances[0]]
        successors = [number for number, role in roles.items() if role is ACTIVE]
        for number in successors or group.units:
            unit = cluster.units[number]
            is_usable = unit.nodeid not in nodes and not any(table.own_obstacles(unit))
            if is_usable and (doubt := takeover_doubt(table, unit)):
                return f"{unit.label} cannot take {group.label} over now ({doubt}); {_accept_outage(group)}"
    return ""


def _accept_outage(group: Group) -> str:
    return Advice.of(aisctl("service", "stop", group.label, purpose="to accept an outage")).clause


def _with_colocated(table: Table, group: Group) -> list[Group]:
    return [group, *reachable(table, group, lambda other: other.beside)]
