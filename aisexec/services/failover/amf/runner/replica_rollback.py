"""Keeps a unit's `Switchover` in step with its replica, and says what has to precede a promotion."""

from __future__ import annotations

from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.replica.switchover import Attempt
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.switchovers import is_in_switchover


def update_switchover(unit: LocalUnit) -> None:
    """Compare the switchover with the replica. The runner calls this before each task."""
    replica = unit.replica
    if replica is None or unit.records.is_removed:
        return
    if unit.to_readopt or not unit.env.host.has_guard_report:
        return  # a restarted daemon does not know yet what runs, and in which role
    switchover = unit.switchover
    is_running = replica.name in unit.running and replica.name not in unit.inherited
    if unit.env.faults or unit.failure:
        switchover.on_failure()
    elif unit.role.may_write:
        switchover.was_primary = True
        switchover.on_possible_success()  # a restarted daemon has found the replica promoted
    elif switchover.was_primary and (unit.mode is Mode.RUN or not is_running):
        switchover.was_primary = False
        # A failed demotion has stopped the replica, and one that restarts in place keeps its assignment.
        has_handed_over = is_running and not unit.is_assigned_active
        if has_handed_over and unit.env.host.table.guards_replicas(unit.group):
            switchover.on_demoted()
    if unit.is_assigned_active and is_switching_over(unit):
        switchover.join()
    is_withdrawn = unit.mode is Mode.RUN and not unit.is_assigned_active
    if switchover.attempt is Attempt.RUNNING:
        if is_withdrawn or not is_running:
            switchover.on_possible_success()  # the restarted daemon will not learn the result
    elif is_withdrawn or (switchover.attempt is Attempt.ANNOUNCED and not is_running):
        # The promote action has failed or has not begun. A further attempt starts with its notification.
        switchover.advance(Attempt.NONE)


def is_switching_over(unit: LocalUnit) -> bool:
    """Return True if the unit's replica is no primary, and its promotion would end a switchover."""
    if unit.role.may_write:
        return False
    return unit.switchover.is_open or is_in_switchover(unit.env.host.table, unit.group)


def must_announce(unit: LocalUnit) -> bool:
    """Return True if the notification before a promotion is due, and has to precede the record's change."""
    is_due = unit.switchover.is_open and unit.switchover.attempt is Attempt.NONE
    return is_due and unit.data_state is DataState.CURRENT
