"""Decides whether an operator's move may begin.

It is refused if the service has a leader of its own, or would find no successor. It is held back while its
target has yet to start, or to be notified of the primary.

During a promotion, or while replicas start, the standby of the node with the only current replica first waits
up to eight seconds. It is then refused if another replica runs or is starting, and otherwise accepted.
<!-- promise: amf-starting-replica -->
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.replicas import NOT_NOTIFIED, repair_replica
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import EntityRef, units_of
from aisexec.services.failover.amf.table.commands import units_to_swap
from aisexec.services.failover.amf.table.forecast import plan_without
from aisexec.services.failover.amf.table.promotions import awaits_notification, is_joining
from aisexec.services.failover.amf.table.records import ACTIVE, NONE
from aisexec.services.failover.amf.table.role_checks import takeover_doubt
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity, Operation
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
                outage = accept_outage(table, unit).clause
                return f"{unit.label} cannot take {group.label} over now ({doubt}); {outage}"
    return ""


def _with_colocated(table: Table, group: Group) -> list[Group]:
    return [group, *reachable(table, group, lambda other: other.beside)]


class ReplicaWait(Enum):
    """What a planned move waits for. Each wait has its own timeout, because one can follow the other."""

    ROLES = auto()
    """The only current copy is being promoted, or its replicas are starting."""
    NOTIFICATION = auto()
    """No successor has been notified of the primary and recorded as current yet."""


def replica_waits(table: Table, command: AdminCommand) -> Iterator[ReplicaWait]:
    """Yield the reasons for which the successor of a primary that a command moves may be ready shortly."""
    if any(_is_in_transition(table, unit) for unit in _locked_only_copies(table, command)):
        yield ReplicaWait.ROLES
    for targets in _targets(table, command):
        if _are_joining(table, targets):
            yield ReplicaWait.NOTIFICATION


def unready_target(table: Table, command: AdminCommand) -> str:
    """Return why a command is refused once its waits have run out, or else ""."""
    for targets in _targets(table, command):
        if all(awaits_notification(table, unit) for unit in targets):
            advice = repair_replica(table, targets[0])
            if command.operation is not Operation.SI_SWAP:
                advice |= accept_outage(table, targets[0])
            return f"on {targets[0].label}, {NOT_NOTIFIED}; {advice.clause}"
    for primary in _locked_only_copies(table, command):
        coming = [unit for unit in _successors(table, primary) if _runs_or_starts(table, unit)]
        if coming and (_is_in_transition(table, primary) or _are_joining(table, coming)):
            label = table.cluster.groups[primary.group].label
            outage = accept_outage(table, primary).clause
            return (
                f"{primary.label} has the only current copy of {label}, and the replica on {coming[0].label}"
                f" is not ready yet; repeat the command when it is, or {outage}"
            )
    return ""


def accept_outage(table: Table, unit: Unit) -> Advice:
    """Return the way to take a service off its node although no other unit can succeed it."""
    label = table.cluster.groups[unit.group].label
    return Advice.of(aisctl("service", "stop", label, purpose="to accept an outage"))


def _targets(table: Table, command: AdminCommand) -> Iterator[list[Unit]]:
    """Yield the possible successors of each primary that a command would demote, if it has any."""
    cluster = table.cluster
    if command.operation is Operation.SI_SWAP and command.target.entity is Entity.INSTANCE:
        source, destination = units_to_swap(table, command)
        if source is not None and destination is not None:
            yield [cluster.units[destination]]
    for primary in locked_primaries(table, command):
        if usable := _successors(table, primary):
            yield usable


def _successors(table: Table, primary: Unit) -> list[Unit]:
    """Return the other units of a primary's service that have an assignment and no obstacle."""
    assigned = table.assignments_of(table.cluster.groups[primary.group])
    others = (table.cluster.units[other] for other, _ in assigned if other != primary.number)
    return [unit for unit in others if not any(table.own_obstacles(unit))]


def _runs_or_starts(table: Table, unit: Unit) -> bool:
    return any(has.role is not NONE for has in table.unit_assignments[unit.number].values())


def locked_primaries(table: Table, command: AdminCommand) -> Iterator[Unit]:
    """Yield the units that may be primaries, and that a command would lock alone or with their node."""
    is_lock = command.operation in (Operation.LOCK, Operation.SHUTDOWN)
    if not is_lock or command.target.entity not in (Entity.NODE, Entity.UNIT):
        return
    for number in units_of(table.cluster, command.target):
        unit = table.cluster.units[number]
        if table.guards_replicas(table.cluster.groups[unit.group]) and table.may_be_active(number):
            yield unit


def _locked_only_copies(table: Table, command: AdminCommand) -> Iterator[Unit]:
    """Yield those of `locked_primaries` that are on a member, and beside which no replica is current."""
    for primary in locked_primaries(table, command):
        record = table.replica_record(table.cluster.groups[primary.group])
        if primary.nodeid in table.present and record.current == {primary.nodeid}:
            yield primary


def _is_in_transition(table: Table, primary: Unit) -> bool:
    """Return True if a primary or one of its replicas is still taking its role."""
    assigned = table.assignments_of(table.cluster.groups[primary.group])
    return any(has.role is not NONE and not has.done for _, has in assigned)


def _are_joining(table: Table, units: list[Unit]) -> bool:
    """Return True if each replica has yet to be notified of the primary, or to be recorded as current."""
    return all(awaits_notification(table, unit) or is_joining(table, unit) for unit in units)
