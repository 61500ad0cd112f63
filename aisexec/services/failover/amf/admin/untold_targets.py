"""Holds back a planned move to a replica that has yet to start, or to be told of its primary.

During a promotion, or while replicas start, the standby of the node with the only current replica first waits
up to eight seconds. It is then refused if another replica runs or is starting, and otherwise accepted.
<!-- promise: amf-starting-replica -->
"""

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
    if any(_is_in_transition(table, unit) for unit in _locked_only_copies(table, command)):
        yield ReplicaWait.ROLES
    for targets in _targets(table, command):
        if _are_joining(table, targets):
            yield ReplicaWait.NOTIFICATION


def unready_target(table: Table, command: AdminCommand) -> str:
    """Return why a command is refused once its waits have run out, or else ""."""
    for targets in _targets(table, command):
        if all(is_untold(table, unit) for unit in targets):
            advice = repair_replica(table, targets[0])
            if command.operation is not Operation.SI_SWAP:
                advice |= accept_outage(table, targets[0])
            return f"on {targets[0].label}, {UNTOLD}; {advice.clause}"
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
    """Return the way to take a primary out although no replica can succeed it."""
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
    """Return True if each replica has yet to be told of the primary, or to be recorded as current."""
    return all(is_untold(table, unit) or is_joining(table, unit) for unit in units)
