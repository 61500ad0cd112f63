"""Derives a unit's `TroubleReport`: the problems that its assignments in the table do not show.

An assignment says only what a unit once confirmed, so this module compares it with the guard's reports.
Placement never reads the result.
"""

from __future__ import annotations

import shlex
from typing import Final

from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import TroubleCause, TroubleReport, WaitReason
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.runner.inventory import State
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec_ipc.layouts.amf import Presence
from aisexec_ipc.status.advice import abbreviate

NO_REPORT: Final = "the guard has not reported what runs"
_HELD: Final = "a failed stop holds all of the node's services"


def trouble_of(unit: LocalUnit) -> TroubleReport:
    """Return the unit's most serious problem. The reason is empty if it has none."""
    number = unit.config.number
    host = unit.env.host
    if unit.assignments and not host.has_guard_report:
        cause = "" if host.guard_stop_failure is None else ", because a stop has failed"
        return TroubleReport(number, NO_REPORT + cause, is_unknown=True)
    if unit.stop_obstacle and unit.subject is not None:
        # The guard retries the unmount of a busy file system until the stop timeout, and names its users.
        reason = f"{short_name(unit.subject.name)} is still busy: {unit.stop_obstacle}"
        has_failed = bool(failure_of(unit) or _served(unit))
        return TroubleReport(number, reason, has_failed, cause=TroubleCause.STOP_HELD_UP)
    problem = host.guard_stop_failure or ""
    for step in unit.components:
        if step.name in host.unstopped_steps:
            return TroubleReport(number, problem.replace(step.name, short_name(step.name)), has_failed=True)
    if unit.stop_failure and host.table.units[number].presence is not Presence.TERMINATION_FAILED:
        # The stop has failed in another partition, whose table a merge has replaced.
        return TroubleReport(number, unit.stop_failure, has_failed=True)
    if _is_held_by_failed_stop(unit) and not unit.stop_failure:
        # Another unit's stop has failed. The status would otherwise say for ever that a step is stopping.
        return TroubleReport(number, _HELD, has_failed=True, cause=TroubleCause.HELD_BY_FAILED_STOP)
    if unit.env.slow_stop is not None and not failure_of(unit):
        reason = _describe_slow_stop(*unit.env.slow_stop)
        return TroubleReport(number, reason, has_failed=bool(_served(unit)), cause=TroubleCause.SLOW_STOP)
    failure = failure_of(unit)
    reason = failure or (interruption_of(unit) if _served(unit) else "")
    is_held = reason and not failure and _is_held_by_failed_stop(unit)
    failure_cause = TroubleCause.HELD_BY_FAILED_STOP if is_held else TroubleCause.OTHER
    if unit.is_left_to_owner:
        # A service that has ended during its maintenance must not be listed as active. Its state is only
        # unknown, because a recorded fault may be the owner's restart.
        if unit.checks.is_promoted_by_hand:
            reason = "its replica has been promoted outside cluster control"
            return TroubleReport(number, reason, is_unknown=True, cause=TroubleCause.PROMOTED_BY_HAND)
        return TroubleReport(number, reason, is_unknown=bool(reason), cause=failure_cause)
    if reason:
        if unit.mode is Mode.RUN and not (is_held or failure or unit.is_recovering):
            # Nothing has failed, as just after an apply, so the status calls the service starting or moving.
            failure_cause = TroubleCause.NO_FAULT
        return TroubleReport(number, reason, has_failed=True, cause=failure_cause)
    if host.unfencing_problem and not unit.running:  # a takeover would fail
        return TroubleReport(number, f"the node is not unfenced: {host.unfencing_problem}", has_failed=True)
    if is_change_due(unit):
        # No step may have stopped yet. A script that waits for health after an edit would otherwise continue
        # before the restart.
        return TroubleReport(number, "it is applying a change of amf.conf", cause=TroubleCause.CHANGE_DUE)
    if unit.may_not_follow and unit.running:
        reason = "its replica may not follow the primary: the agent's notify action has not finished"
        return TroubleReport(number, reason, cause=TroubleCause.NOT_FOLLOWING)
    for problem in unit.checks.disks.problems():
        return TroubleReport(number, problem)
    for name, problem in unit.checks.problems.items():
        return TroubleReport(number, f"{short_name(name)} {problem}")
    loop = unit.escalation.loop
    if loop.seconds_left(host.context.now):
        reason = f"it has failed repeatedly (last: {loop.reason})"
        return TroubleReport(number, reason, cause=TroubleCause.RESTART_LOOP)
    if (warning := unit.checks.mounts.warning) is not None:
        return warning._replace(unit=number)
    if reason := _stray_containers(unit):
        return TroubleReport(number, reason)
    if reason := _unsupervised_parts(unit):
        return TroubleReport(number, reason, cause=TroubleCause.ONLY_GROUPS_UNITS)
    if reason := _stray_members(unit):
        return TroubleReport(number, reason, cause=TroubleCause.ACTIVE_MEMBERS)
    if (unit.config.replica or unit.config.is_sa_aware) and not unit.is_active:
        return TroubleReport(number)  # any trouble would count as an obstacle to this standby's takeover
    return unit.check_warning._replace(unit=number)


def is_change_due(unit: LocalUnit) -> bool:
    """Return True if an active unit has an outdated step, and no maintenance defers the change."""
    wait = unit.neighbours.waits.get(unit)
    is_deferred = unit.may_be_run_by_hand or (wait is not None and wait.reason is WaitReason.MAINTENANCE)
    return unit.has_outdated_step and unit.mode is Mode.RUN and bool(_served(unit)) and not is_deferred


def _describe_slow_stop(systemd_unit: str, seconds: float) -> str:
    limit = f"{seconds:g} s" if seconds % 60 else f"{seconds / 60:g} min"
    command = f"systemctl kill --signal=KILL {shlex.quote(systemd_unit)}"
    return f"its planned stop may take up to {limit}; if it hangs, run `{command}` there"


def _unsupervised_parts(unit: LocalUnit) -> str:
    """Describe the first running systemd unit that only groups others, or return ""."""
    if not unit.neighbours.parts:
        return ""
    for step in unit.components:
        if step.name in unit.running and (parts := unit.neighbours.parts.get(step.systemd_unit)):
            names = abbreviate(parts)
            return f"{step.systemd_unit} only groups units that the cluster does not supervise: {names}"
    return ""


def _stray_containers(unit: LocalUnit) -> str:
    """Describe the containers that may run although their step does not, or return ""."""
    host = unit.env.host
    if not host.container_troubles:
        return ""
    stopped = (step.systemd_unit for step in unit.components if step.name not in unit.running)
    watched = filter(host.containers.__contains__, stopped)
    return next(filter(None, map(host.container_troubles.get, watched)), "")


def _stray_members(unit: LocalUnit) -> str:
    """Describe the active members of the first systemd unit that runs as a stray, or return ""."""
    active_members = unit.env.host.active_members
    if not active_members:
        return ""
    for record in unit.records.configured.values():
        is_stray = record.state in (State.RUNNING, State.STUCK) and not record.policy.is_owned
        if is_stray and (active := active_members.get(record.component.systemd_unit)):
            return f"these of its systemd units are active: {abbreviate(active)}"
    return ""


def failure_of(unit: LocalUnit) -> str:
    """Return the failure from which the unit has not yet recovered, or ""."""
    for name, fault in unit.env.faults.items():
        return f"{short_name(name)} {fault.reason}"
    return unit.stopping_for


def interruption_of(unit: LocalUnit) -> str:
    """Describe the first component of an active unit that is not doing its work, or return "" if all are."""
    if _is_held_by_failed_stop(unit):
        return _HELD
    served = {"", *_served(unit)}
    for component in unit.components:
        if component.instance not in served or not unit.controls(component):
            continue
        name = short_name(component.name)
        if unit.is_stopping(component):
            return f"{name} is stopping"
        if unit.starting is component and unit.env.first_check_problem:
            return f"{name} has not passed its check yet: {unit.env.first_check_problem}"
        if component.name not in unit.running or unit.starting is component:
            return f"{name} is not running"
        if component.promotes and (unit.role.is_demoting or not unit.role.may_write):
            return f"{name} is not promoted"
    # When the lease expires, the guard stops everything by itself, and reports that only when it has
    # finished. In mode STOP, components that seem to run may therefore be gone already.
    return "the node is stopping its services" if unit.env.host.mode is Mode.STOP else ""


def _is_held_by_failed_stop(unit: LocalUnit) -> bool:
    """Return True if the unit may have stopped long ago. The guard reports only the end of all its stops."""
    return unit.env.host.guard_stop_failure is not None and bool(unit.running)


def _served(unit: LocalUnit) -> list[str]:
    """Return the services for which the table shows the unit as active."""
    instances = unit.env.host.table.cluster.instances
    active = (number for number, has in unit.assignments.items() if has.role is ACTIVE and has.done)
    return [instances[number].label for number in active]
