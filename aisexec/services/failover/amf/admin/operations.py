"""Validates and applies administrative commands.

The node that receives a command from a client validates it before sending it. On delivery, every node
validates the command again and applies it.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.admin.planned_moves import (
    ReplicaWait,
    danger_of_leaving,
    replica_waits,
    tie_to_leader,
    unready_target,
)
from aisexec.services.failover.amf.health.replicas import has_trouble, repair_replica, switchover_by_hand
from aisexec.services.failover.amf.health.targets import end_service_maintenance
from aisexec.services.failover.amf.messages import AdminCommand, TroubleCause
from aisexec.services.failover.amf.names import EntityRef, in_words, units_of
from aisexec.services.failover.amf.table.commands import (
    MAINTENANCE,
    STATE_CHANGES,
    carry_out,
    is_setting,
    service_of,
    stamp,
    units_to_swap,
)
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.fitness import assess, has_lost_link, shortfalls
from aisexec.services.failover.amf.table.positions import uses_positions
from aisexec.services.failover.amf.table.preferences import follower_problems
from aisexec.services.failover.amf.table.role_checks import doubt_about_move
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import NO_OP, Entity, Operation, Presence
from aisexec_ipc.status.advice import Advice, aisctl, confirm_off
from aisexec_ipc.structure import NamedTuple

_DISTURBING = (Operation.LOCK, Operation.SHUTDOWN, Operation.RESTART, Operation.SI_SWAP, Operation.SG_ADJUST)
"""The operations that may stop a unit."""


class Verdict(NamedTuple):
    """The result of validating a command, with the reason for a refusal."""

    error: CsError
    reason: str = ""


_OK: Final = Verdict(CsError.OK)


def validate_request(table: Table, command: AdminCommand) -> Verdict:
    """Validate a command before it is sent.

    Unlike `validate`, also refuse to move a service off a lost node or to a program that is restarting, and
    what could lose a replica's data.
    """
    verdict = validate_plan(table, command)
    if verdict.error in (CsError.OK, CsError.BAD_OPERATION) and waits_of_request(table, command):
        reason = unready_target(table, command)
        return Verdict(CsError.BAD_OPERATION, reason) if reason else verdict
    return verdict


def waits_of_request(table: Table, command: AdminCommand) -> set[ReplicaWait]:
    """Return what a command waits for before `validate_request` decides on it.

    A replica that becomes ready can make a move valid. It cannot help a lock that is invalid or a repetition.
    """
    waits = set(replica_waits(table, command))
    if waits and command.operation is not Operation.SI_SWAP and validate(table, command).error != CsError.OK:
        return set()
    return waits


def validate_plan(table: Table, command: AdminCommand) -> Verdict:
    """Validate a command that will be sent later, when the replicas may know their primary."""
    verdict = validate(table, command)
    if verdict.error is not CsError.OK:
        return verdict
    reason = ""
    if command.operation is Operation.SI_SWAP:
        reason = _danger_of_move(table, command)
    elif command.operation in (Operation.LOCK, Operation.SHUTDOWN):
        reason = danger_of_leaving(table, command.target)
    group = service_of(table, command.target) if command.operation is Operation.MAINTENANCE_OFF else None
    if group is not None and (switchover := switchover_by_hand(table, group)):
        reason = f"the {switchover[0]}; {switchover[1].clause}"
    return Verdict(CsError.BAD_OPERATION, reason) if reason else _OK


def _danger_of_move(table: Table, command: AdminCommand) -> str:
    units = table.cluster.units
    for unit in (units[number] for number in table.actives(command.target.number)):
        if unit.nodeid and unit.nodeid not in table.present:
            return f"it may still run on the lost node {unit.node}. {confirm_off(unit.node).text}"
    _, destination = units_to_swap(table, command)
    assert destination is not None  # `validate` has accepted the move
    target = units[destination]
    if has_trouble(table, target, TroubleCause.NOT_FOLLOWING):
        reason = table.troubles[target.number].reason
        return f"on {target.label}, {reason}; {repair_replica(table, target).clause}"
    if doubt := doubt_about_move(table, target):
        return f"{target.label} cannot take over now ({doubt})"
    if table.units[destination].presence is Presence.RESTARTING:
        # The unit keeps its role during a restart, but clients would wait until its program has loaded.
        return f"it is restarting on {target.label}; repeat the command when it has started there"
    return ""


def validate(table: Table, command: AdminCommand) -> Verdict:
    """Return whether a command can be applied to the table. The result is the same on all nodes."""
    verdict = _validate_operation(table, command)
    reason = disturbed_maintenance(table, command) if verdict.error is CsError.OK else ""
    return Verdict(CsError.BAD_OPERATION, reason) if reason else verdict


def _validate_operation(table: Table, command: AdminCommand) -> Verdict:
    operation, target, _ = command
    if operation in STATE_CHANGES:
        state = table.admin_state(*target)
        (allowed_in, result) = STATE_CHANGES[operation]
        if state not in allowed_in:
            return Verdict(NO_OP if state is result else CsError.BAD_OPERATION, f"it is {in_words(state)}")
    elif operation is Operation.SI_SWAP:
        return _validate_swap(table, command)
    elif operation is Operation.PROMOTE_WITH_DATA_LOSS:
        return _validate_promotion(table, command)
    elif operation is Operation.REPAIRED:
        states = {unit: table.units[unit] for unit in units_of(table.cluster, target)}
        faults = [state.fault or state.has_failed or unit in table.failures for unit, state in states.items()]
        if target.entity is Entity.NODE:
            faults.append(table.nodes[target.number].fault)
        return _OK if any(faults) else Verdict(NO_OP, "there is no failure to clear")
    elif operation in MAINTENANCE:
        return _validate_maintenance(table, target, turns_on=operation is Operation.MAINTENANCE_ON)
    return _OK


def _validate_maintenance(table: Table, target: EntityRef, *, turns_on: bool) -> Verdict:
    group = service_of(table, target)
    if group is None and target.entity not in (Entity.CLUSTER, Entity.NODE):
        return Verdict(CsError.INVALID_PARAM, "maintenance applies only to a service, a node or the cluster")
    is_on = target.number in table.maintenance if group is None else group.number in table.maintained
    if is_on is turns_on:
        return Verdict(NO_OP, f"maintenance is already {'on' if is_on else 'off'}")
    reason = obstacle_to_maintenance(table, group) if group is not None and turns_on else ""
    return Verdict(CsError.BAD_OPERATION, reason) if reason else _OK


def _validate_swap(table: Table, command: AdminCommand) -> Verdict:
    if command.target.entity is not Entity.INSTANCE:
        return Verdict(CsError.INVALID_PARAM, "only services can be moved")
    source, destination = units_to_swap(table, command)
    group = table.cluster.groups[table.cluster.instances[command.target.number].group]
    runs_there = source is not None and destination == source
    # A program such as Patroni elects its own leader, so the refusal names that program's command.
    if not runs_there and (reason := tie_to_leader(table, group)):
        return Verdict(CsError.BAD_OPERATION, reason)
    if source is None:
        return Verdict(CsError.BAD_OPERATION, "it is not active on any node")
    if destination is None:
        return Verdict(CsError.BAD_OPERATION, "no other node can run it")
    if runs_there:
        return Verdict(NO_OP, "it already runs there")
    units = table.cluster.units
    pending = [
        unit for unit, assignment in table.assignments[command.target.number].items() if not assignment.done
    ]
    if any(table.is_in_maintenance(units[unit].nodeid) for unit in (source, destination, *pending)):
        return Verdict(CsError.BAD_OPERATION, "a node involved is in maintenance")
    if pending:
        return Verdict(CsError.TRY_AGAIN, "a start or stop is in progress")
    reason = next(table.obstacles(units[destination]), "")
    scores = table.scores(table.cluster.groups[units[destination].group])
    if scores is not None and destination not in scores:
        reason = reason or "its replica on that node cannot be promoted now"
    if assess(table, units[destination]).rank > assess(table, units[source]).rank:
        # The destination is less fit than the source, so the scheduler would move the service back.
        reason = reason or next(shortfalls(table, units[destination]), "")
    reason = reason or _follower_left_behind(table, units[source], units[destination])
    return Verdict(CsError.BAD_OPERATION, reason) if reason else _OK


def _follower_left_behind(table: Table, source: Unit, destination: Unit) -> str:
    """Return why a move would stop a service that runs `with` the moved one, or "" if it would not.

    The scheduler would undo such a move at once.
    """
    if not table.pulling(source.group):
        return ""
    able = {follower.number for follower, problem in follower_problems(table, source) if not problem}
    for follower, problem in follower_problems(table, destination, is_retry=True):
        if problem and follower.number in able:
            what = f"{follower.label} runs with it and cannot run on {destination.label} ({problem})"
            stop = aisctl("service", "stop", follower.label, purpose="to move it anyway")
            return f"{what}; {Advice.of(stop).clause}"
    return ""


def _validate_promotion(table: Table, command: AdminCommand) -> Verdict:
    cluster = table.cluster
    (entity, instance) = command.target
    group = cluster.groups[cluster.instances[instance].group] if entity is Entity.INSTANCE else None
    if group is None or not table.guards_replicas(group):
        text = "this needs a service with one primary, and a quorum provider on all members"
        return Verdict(CsError.BAD_OPERATION, text)
    units = (cluster.units[number] for number in group.units)
    unit = next((candidate for candidate in units if candidate.nodeid == command.destination), None)
    if unit is None:
        return Verdict(CsError.BAD_OPERATION, "name a node that has a replica of it")
    if unit.number in table.actives(instance):
        return Verdict(NO_OP, "it already runs there")
    disturbs_maintenance = disturbed_maintenance(table, command._replace(operation=Operation.SI_SWAP))
    may_move = uses_positions(table, group) and table.can_stop(unit) and not disturbs_maintenance
    for other in (cluster.units[number] for number in table.conflicts(instance, unit.number)):
        if may_move and has_lost_link(table, other) and table.can_stop(other):
            continue  # no replica can catch up with that primary, so the command demotes it
        if other.nodeid in table.present:
            return Verdict(CsError.BAD_OPERATION, f"it is active on {other.node}; use move")
        text = f"it may still run on {other.node}. {confirm_off(other.node).text}"
        return Verdict(CsError.BAD_OPERATION, text)
    reason = next(table.obstacles(unit), "")
    return Verdict(CsError.BAD_OPERATION, reason) if reason else _OK


def confirms_setting(table: Table, command: AdminCommand) -> bool:
    """Return True if a command changes nothing here, but can overrule what an absent node has stored."""
    if not (is_setting(command) and table.all_have_ledger):
        return False
    return validate(table, command).error == NO_OP


def apply_command(table: Table, command: AdminCommand, time: int) -> bool:
    """Apply a delivered command. Return False if it has become invalid since it was sent."""
    if confirms_setting(table, command):
        stamp(table, command, time)
    elif validate(table, command).error is CsError.OK:
        carry_out(table, command, time)
    else:
        return False
    return True


def obstacle_to_maintenance(table: Table, group: Group) -> str:
    """Return why the maintenance of a service cannot begin, or "" if it can.

    The guard stops only what the cluster has started, so the service must be running.
    """
    units = [table.cluster.units[number] for number in group.units]
    if any(unit.is_sa_aware or not unit.nodeid for unit in units):
        return "it has AMF-aware components; put its node into maintenance instead"
    active = (table.cluster.units[unit] for instance in group.instances for unit in table.actives(instance))
    if not any(unit.nodeid in table.present for unit in active):
        return "it is not running; to work on it while it is down, run `aisctl service stop`"
    is_restarting = any(table.units[unit.number].presence is Presence.RESTARTING for unit in units)
    if is_restarting or _has_unconfirmed_role(table, group):
        return "a start or stop is in progress; repeat the command when it has finished"
    return ""


def disturbed_maintenance(table: Table, command: AdminCommand) -> str:
    """Return how a command could stop a service that is in maintenance, or "" if it could not.

    A command is refused if it could stop such a service, or one that it needs. `aisctl config apply` refuses
    a new `with` or `after` for either, and refuses to rename a needed service or to take it from its node. A
    change that would restart a service that it runs `after` on its node is deferred. If one of its own steps
    is removed or changed, new steps of that kind in other services wait until the maintenance ends. A service
    that stops anyway stays in maintenance wherever it starts next.
    """
    if not table.maintained or command.operation not in _DISTURBING:
        return ""
    cluster = table.cluster
    units = (cluster.units[number] for number in units_of(cluster, command.target))
    stopped = {unit.group for unit in units if _is_working(table, unit.number)}
    for group in (cluster.groups[number] for number in sorted(table.maintained)):
        involved = with_dependencies(cluster, [group.number])
        if command.operation is Operation.SI_SWAP:  # it may have to give way to the moved service
            involved.update(*[cluster.groups[number].apart for number in involved])
        if stopped & involved:
            advice = end_service_maintenance(group).clause
            return f"{group.label} is in maintenance, and this command could stop it; {advice}"
    return ""


def _is_working(table: Table, unit: int) -> bool:
    """Return True unless the unit is idle, or is a standby that runs nothing."""
    runs_as_standby = any(component.standby for component in table.cluster.units[unit].components)
    return any(
        runs_as_standby or assignment.may_be_active for assignment in table.unit_assignments[unit].values()
    )


def _has_unconfirmed_role(table: Table, group: Group) -> bool:
    for instance in group.instances:
        if not all(assignment.done for assignment in table.assignments[instance].values()):
            return True
    return False
