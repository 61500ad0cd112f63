"""Holds back a planned move to a replica that has yet to start, or to be told of its primary."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.health.replicas import UNTOLD, repair_replica
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import units_of
from aisexec.services.failover.amf.table.commands import units_to_swap
from aisexec.services.failover.amf.table.promotions import is_joining, is_untold
from aisexec.services.failover.amf.table.records import NONE
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity, Operation
from aisexec_ipc.status.advice import Advice, aisctl


class ReplicaWait(Enum):
    """What a planned move waits for. Each wait has its own timeout, because one can follow the other."""

    ROLES = auto()
    """The only current copy is being promoted, or its replicas are starting."""
    NOTIFICATION = auto()
    """No successor has been told of the primary and recorded as current yet."""


def replica_waits(table: Table, command: AdminCommand) -> Iterator[ReplicaWait]:
    """Yield the reasons for which the successor of a primary that a command moves may be ready shortly."""
    if any(_is_only_copy_in_transition(table, unit) for unit in _locked_primaries(table, command)):
        yield ReplicaWait.ROLES
    for targets in _targets(table, command):
        if all(is_untold(table, unit) or is_joining(table, unit) for unit in targets):
            yield ReplicaWait.NOTIFICATION


def untold_target(table: Table, command: AdminCommand) -> str:
    """Return why a command is refused if no successor has been told of the primary, or else ""."""
    for targets in _targets(table, command):
        if all(is_untold(table, unit) for unit in targets):
            advice = repair_replica(table, targets[0])
            if command.operation is not Operation.SI_SWAP:
                label = table.cluster.groups[targets[0].group].label
                advice |= Advice.of(aisctl("service", "stop", label, purpose="to accept an outage"))
            return f"on {targets[0].label}, {UNTOLD}; {advice.clause}"
    return ""


def _targets(table: Table, command: AdminCommand) -> Iterator[list[Unit]]:
    """Yield the possible successors of each primary that a command would demote, if it has any."""
    cluster = table.cluster
    if command.operation is Operation.SI_SWAP and command.target.entity is Entity.INSTANCE:
        source, destination = units_to_swap(table, command)
        if source is not None and destination is not None:
            yield [cluster.units[destination]]
    for primary in _locked_primaries(table, command):
        group = cluster.groups[primary.group]
        others = (cluster.units[other] for other, _ in table.assignments_of(group) if other != primary.number)
        if usable := [unit for unit in others if not any(table.own_obstacles(unit))]:
            yield usable


def _locked_primaries(table: Table, command: AdminCommand) -> Iterator[Unit]:
    """Yield the units that may be primaries, and that a command would lock alone or with their node."""
    is_lock = command.operation in (Operation.LOCK, Operation.SHUTDOWN)
    if not is_lock or command.target.entity not in (Entity.NODE, Entity.UNIT):
        return
    for number in units_of(table.cluster, command.target):
        unit = table.cluster.units[number]
        if table.guards_replicas(table.cluster.groups[unit.group]) and table.may_be_active(number):
            yield unit


def _is_only_copy_in_transition(table: Table, primary: Unit) -> bool:
    """Return True if no other replica is current, and the primary or a replica is still taking its role."""
    group = table.cluster.groups[primary.group]
    if primary.nodeid not in table.present or table.replica_record(group).current != {primary.nodeid}:
        return False
    return any(has.role is not NONE and not has.done for _, has in table.assignments_of(group))
