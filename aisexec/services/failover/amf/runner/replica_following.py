"""Keeps a replica running until its primary is demoted, in the stops that change no assignment.

These are a restart, a changed step and the removal of the service. table/demotions.py orders all others.

The wait ends if the stop of the primary or of a dependent fails, if the primary's node enters maintenance or
is released, or if the replica's own lease expires.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Host, Mode
from aisexec.services.failover.amf.messages import DETACH, NotifyAgents, Wait, WaitReason
from aisexec.services.failover.amf.names import service_of
from aisexec.services.failover.amf.runner.reachable import reachable
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.demotions import awaited_primary
from aisexec.services.failover.amf.table.records import QUIESCED, STANDBY

POLL_INTERVAL: Final = 0.05
"""Seconds between two tests of whether a demotion has ended."""


# The replica's node.


def is_follower(unit: LocalUnit) -> bool:
    """Return True if the unit runs a replica that the table shows as a standby, or as demoted."""
    if not unit.runs_replica or unit.records.is_removed:
        return False
    is_standby = any(has.role is STANDBY and has.done for has in unit.assignments.values())
    # The old primary of a move stays quiesced during the promotion, and is then told to follow.
    is_demoted = unit.is_running_standby and any(has.role is QUIESCED for has in unit.assignments.values())
    return (is_standby or is_demoted) and unit.env.host.table.has_replicas(unit.group)


def await_demotion(unit: LocalUnit) -> Task:
    """Wait until each member has answered that it has no primary that is about to be demoted.

    The question follows the command or the reload in the total order, so the primary's node knows of that.
    """
    host = unit.env.host

    def may_follow() -> bool:
        is_sound = not (unit.env.faults or unit.stopping_for)
        return is_sound and unit.mode is not Mode.STOP

    def question() -> NotifyAgents | None:
        if unit.records.is_removed or not may_follow():
            return None
        return NotifyAgents(unit.config.number, DETACH, after=False, request=request)

    if not may_follow():
        return
    answers: list[object] = []
    request = host.dispatcher.register(answers.append)
    host.notifier.announce(request, unit.group.units, question)
    unit.set_wait(Wait(WaitReason.DEMOTION))
    try:
        while may_follow() and (not answers or awaits_demotion(unit, host)):
            yield from unit.env.waiter.sleep(POLL_INTERVAL)
    finally:
        unit.set_wait(None)
        host.notifier.end_request(request)
        host.dispatcher.cancel(request)


def awaits_demotion(unit: LocalUnit, host: Host) -> bool:
    """Return True if the scheduler or a removal is stopping the unit's primary. `host` is the current one."""
    table = host.table
    replica = unit.replica
    if replica is None or replica.name not in unit.running:
        return False
    # The table has no assignment for a primary whose unit a reload has removed, so the leftovers decide.
    if not unit.records.is_removed and table.awaited_leftovers.keys().isdisjoint(unit.group.instances):
        return awaited_primary(table, unit.config) is not None
    if unit.is_active or host.mode is Mode.STOP:
        return False
    outlook = unit.neighbours.outlook
    nodes = outlook.leftovers.nodes_stopping(service_of(replica.name)).union(outlook.unreported)
    others = (nodes & table.present) - {host.context.nodeid}
    return not all(map(table.is_in_maintenance, others))


# The primary's node.


def answer_after_demotion(unit: LocalUnit, answer: Callable[[], None]) -> None:
    """Call `answer` as soon as the unit has no primary that is about to be demoted."""
    if is_demotion_due(unit):
        unit.env.host.dispatcher.call_later(lambda _: answer_after_demotion(unit, answer), POLL_INTERVAL)
    else:
        answer()


def is_demotion_due(unit: LocalUnit) -> bool:
    """Return True if the unit's replica is promoted, but may be demoted within the timeouts of its tasks."""
    if not unit.role.may_write or unit.is_in_maintenance or unit.is_left_to_owner or _is_stuck(unit):
        return False
    wait = unit.neighbours.waits.get(unit)
    if wait is not None and wait.reason is not WaitReason.DEPENDENT:
        return False
    is_changed = bool(unit.inherited) or unit.components != unit.config.components
    is_withdrawn = not (unit.is_available and unit.is_assigned_active) or unit.lacks_dependency
    return is_changed or is_withdrawn or bool(unit.restart_note)


def _is_stuck(unit: LocalUnit) -> bool:
    """Return True if the stop of the unit has failed, or that of a unit that has to stop before it."""
    dependents = reachable(unit, lambda other: (*other.dependents, *other.removed_dependents))
    return any(other.stop_failure for other in (unit, *dependents))
