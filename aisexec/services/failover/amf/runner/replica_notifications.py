"""Notifies a replica that its primary has ended, and of the next primary.

The end of a primary: `FormerPrimaries`
---------------------------------------

Agents end the replication in post-demote, and MariaDB's resets the relay log. So that notification has to
precede a promotion, and must not reach a replica whose primary may still write, or that has not applied all
that it can get. A lost node sends no notification, and a restarting daemon misses those that are sent. Each
node therefore compares its pending notifications with the table.

A replica gets no post-demote while its primary may still accept writes. For a lost node, it waits for the
fence or the lease. <!-- promise: amf-no-early-post-demote --> The notification is also pending after a
failed demotion.

The next primary: `Follower`
----------------------------

Agents connect a replica to a new primary in the notify action after the promotion. That action is no task of
the unit, so a stop or a promotion never waits for a back-off.

The notification does not wait for the primary to confirm its assignment, because a later step of the primary
may need a replica. Any action but a monitor has the guard kill a repetition. The first attempt is never
interrupted, because it precedes the notification of a demotion, for which the primary waits.

Nothing is repeated in maintenance.

The repetitions continue across daemon restarts, and also end when the replica has started with that primary.
Until a replica has been notified, the service is degraded, and a stale replica stays stale. A current one
becomes stale after five seconds, or when the primary is demoted as planned. A move to it waits for up to
eight seconds, and is then refused. <!-- promise: amf-untold-replica --> So is the standby of the primary's
node, if no other replica could take over.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.programs import NODE_CHECK_PREFIX, Ran
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.drivers.replicas import Notification
from aisexec.services.failover.amf.drivers.serial_actions import INTERRUPTIBLE_PREFIX
from aisexec.services.failover.amf.limits import FOLLOW_TIME
from aisexec.services.failover.amf.messages import NotifyAgents, Wait, WaitReason
from aisexec.services.failover.amf.positions import mariadb
from aisexec.services.failover.amf.replica.own_attributes import END_OF_PRIMARY
from aisexec.services.failover.amf.replica.poller import ANSWER_TIME
from aisexec.services.failover.amf.runner.action_results import without_secrets
from aisexec.services.failover.amf.runner.replica_backlog import ExtraQueries, FailedChecks
from aisexec.services.failover.amf.runner.unit_state import Activity, LocalUnit
from aisexec.services.failover.amf.table.last_position import has_applied_all
from aisexec.services.failover.amf.table.positions import uses_positions
from aisexec.services.failover.amf.table.promotions import (
    NO_STAMP,
    Promotion,
    may_hide_promotion,
    possible_primaries,
    promotions,
)
from aisexec.services.failover.amf.table.records import ACTIVE, Phase
from aisexec.services.failover.amf.table.state import has_single_active
from aisexec.totem.types import LOG_WARNING

PRIMARY_END_TIME: Final = 10.0
"""Seconds for a crashed primary's monitor, demotion and stop."""

QUIET_TIME: Final = 5.0
"""The seconds for which a replica has to read nothing, before post-demote counts as done without its end."""

RETRY_DELAY_MIN: Final = 1.0
RETRY_DELAY_MAX: Final = 30.0
"""The bounds of the back-off, in seconds, between two notifications of the same promotion."""


def run_notify_action(
    unit: LocalUnit,
    notification: Notification,
    on_result: Callable[[Ran], None] = lambda result: None,
    *,
    is_interruptible: bool = False,
    logs_failure: bool = True,
) -> int:
    """Queue the action of the unit's copy, which must have one, and return the request's number."""
    host = unit.env.host
    copy = next(filter(unit.agent.has_notify_action, unit.components))

    def on_ran(result: Ran) -> None:
        if logs_failure:
            _log_failure(unit, notification, result)
        if notification.name == "pre-demote" and notification.node == unit.config.node:
            unit.agent.is_prepared_for_demotion = has_succeeded(result)
        on_result(result)

    if notification.name == "pre-promote":
        unit.agent.awaits_first_promotion = False
    request = host.dispatcher.register(on_ran)
    name = (INTERRUPTIBLE_PREFIX if is_interruptible else "") + copy.name
    host.programs.run(request, name, *unit.agent.notify_command(copy, notification))
    return request


def has_succeeded(result: Ran) -> bool:
    """Return True unless a notify action has failed. An agent that does not implement it cannot need it."""
    return not result.timed_out and result.status in (0, ocf.UNIMPLEMENTED)


def _log_failure(unit: LocalUnit, notification: Notification, result: Ran) -> None:
    """Log a failed action, unless the resource has stopped. As in Pacemaker, nothing is recovered."""
    if result.timed_out or result.status not in (0, ocf.NOT_RUNNING):
        problem = without_secrets(unit, ocf.describe_result(result))
        text = f"The {notification.name} notify action of {unit.group.label} has not succeeded ({problem})"
        unit.env.host.context.log(LOG_WARNING, f"{text}; check that the copy on this node works")


class FormerPrimaries:
    """Runs the pending notify actions of a unit's replica. Calls `on_change` when one has ended."""

    def __init__(self, unit: LocalUnit, on_change: Callable[[], None]) -> None:
        self._unit = unit
        self._pending = unit.agent.pending
        self._on_change = on_change
        self._queued: set[tuple[int, str]] = set()
        """The node and the operation of each pending notification whose action has not ended yet."""
        self._announced: set[int] = set()
        """The nodes that have announced their demotion, while the replica is not ready for post-demote."""
        self._extra_queries = ExtraQueries(unit)
        self._failed_checks = FailedChecks(unit)
        self._recovery_at: float | None = None
        """When a replica's failure counts as its own, if its primary is still a member and the primary."""
        self._timeouts = 0
        """How often the pending post-demote has timed out."""
        self._is_forced = False
        """True if an operator has accepted data loss during that action. The record shows it only briefly."""

    def update(self) -> None:
        """Note the primaries that the replica may follow, and notify it of those that have ended."""
        unit = self._unit
        # A replica that is still starting may follow a primary already.
        if not (unit.replica and unit.is_running_standby and unit.agent.has_notify_action(unit.replica)):
            self._announced.clear()
            return
        self._note_primaries()
        self._extra_queries.update()
        self._notify_announced()
        if self._queued:
            self._is_forced |= unit.env.host.table.replica_record(unit.group).forced
        elif not any("demote" in operations for operations in self._pending.current.values()):
            self._timeouts = 0
            self._is_forced = False
        if self._pending.current and self._knows_all_primaries:
            self.notify()

    @property
    def is_notifying(self) -> bool:
        """True while a pending notification's action runs or is queued."""
        return bool(self._queued)

    @property
    def delays_promotion(self) -> bool:
        """True until the replica has had the notifications that `notify` runs or holds back."""
        is_pending = self._announced or any("demote" in pending for pending in self._pending.current.values())
        return self.is_notifying or bool(is_pending and not self._has_applied_all)

    @property
    def wait(self) -> Wait | None:
        """The wait of a promotion while post-demote is repeated."""
        if not self._timeouts:
            return None
        detail = f"attempt {self._timeouts + 1} is running"
        return Wait(WaitReason.POST_DEMOTE, self._unit.config.nodeid, self._unit.group.label, detail)

    def notify(self) -> None:
        """Queue the notifications about each node that the table no longer shows as possibly active."""
        unit = self._unit
        if not unit.takes_notifications:
            return
        if self._timeouts and (unit.is_winding_down or unit.mode is Mode.STOP):
            return  # a repetition would delay the stop
        if not self._has_applied_all:
            return
        table = unit.env.host.table
        for nodeid, operations in self._pending.current.items():
            former = table.ties.units.get((unit.config.group, nodeid))
            if former and table.may_be_active(former.number):
                continue
            is_lost = nodeid not in table.present
            if not is_lost:  # a member's replica may go on running, or may have started again
                self._pending.discard(nodeid, "stop")
            for operation in operations:
                if is_lost or operation == "demote":
                    self._run(nodeid, operation, is_lost=is_lost)

    def on_demotion_announced(self, nodeid: int) -> bool:
        """Handle the message that follows a demote action. Return False if no standby is concerned."""
        unit = self._unit
        if nodeid == unit.config.nodeid or not unit.takes_notifications:
            return False
        # After a merge, the demoted node may be the second of two primaries.
        if not self._has_primary_besides(nodeid):
            self._announced.add(nodeid)
            self._notify_announced()
        return True

    def _notify_announced(self) -> None:
        if self._announced and self._has_applied_all:
            while self._announced:
                self._run(self._announced.pop(), "demote", is_lost=False)

    @property
    def _has_applied_all(self) -> bool:
        return has_applied_all(self._unit.env.host.table, self._unit.config)

    def on_check_failed(self, component: Component, result: Ran) -> None:
        """Delay the recovery of a running replica that may have noticed its primary's crash first."""
        unit = self._unit
        if uses_positions(unit.env.host.table, unit.group):
            self._failed_checks.on_check_failed(component, result)
            return
        has_relay_log = component.promotes and component.known_agent.has_relay_log
        is_running = result.status == ocf.GENERIC_ERROR and not result.timed_out
        if has_relay_log and is_running and unit.takes_notifications and component.name in unit.env.faults:
            unit.env.faults[component.name] = unit.env.faults[component.name]._replace(needs_recheck=True)
            delay = unit.agent.primary_check_period(component) + PRIMARY_END_TIME
            self._recovery_at = unit.env.host.context.now + delay

    def delays_recovery(self) -> bool:
        """Return True while a failed replica may yet get the post-demote that applies its relay log."""
        unit = self._unit
        if self._failed_checks.delays_recovery():
            return True
        if self._recovery_at is not None and unit.mode is Mode.RUN and not unit.is_winding_down:
            host = unit.env.host
            primaries = {nodeid for nodeid, pending in self._pending.current.items() if "demote" in pending}
            may_have_crashed = host.context.now < self._recovery_at or not primaries <= host.table.present
            if self.is_notifying or (primaries and may_have_crashed):
                return True
        self._recovery_at = None
        return False

    def reset(self) -> None:
        """Forget the actions, because the guard has stopped everything."""
        self._queued.clear()
        self._announced.clear()
        self._failed_checks.reset()
        self._timeouts = 0
        self._is_forced = False
        self._recovery_at = None

    @property
    def _knows_all_primaries(self) -> bool:
        """True if the table knows of every primary. A daemon that has just started knows of none."""
        unit = self._unit
        table = unit.env.host.table
        if unit.mode is not Mode.RUN or unit.to_readopt or table.phase is not Phase.WORKING:
            return False
        if table.is_splitting or not table.unreported.isdisjoint(self._pending.current):
            return False
        instances = unit.group.instances
        return all(map(table.permits, instances)) and table.awaited_leftovers.keys().isdisjoint(instances)

    def _has_primary_besides(self, nodeid: int) -> bool:
        """Return True if the service allows one primary, and a node other than `nodeid` may be that."""
        unit = self._unit
        nodes = possible_primaries(unit.env.host.table, unit.group)
        return has_single_active(unit.group) and bool(nodes - {nodeid, unit.config.nodeid})

    def _note_primaries(self) -> None:
        unit = self._unit
        primaries = possible_primaries(unit.env.host.table, unit.group) - {unit.config.nodeid}
        self._announced -= primaries  # such a node has been promoted again
        if primaries:
            self._announced = {nodeid for nodeid in self._announced if not self._has_primary_besides(nodeid)}
            earlier = {
                nodeid: operations
                for nodeid, operations in self._pending.current.items()
                if not self._has_primary_besides(nodeid)
            }
            self._pending.replace(earlier | dict.fromkeys(primaries, END_OF_PRIMARY))

    def _run(self, nodeid: int, operation: str, *, is_lost: bool) -> None:
        """Queue post-`operation`. A lost node has not announced its operations, so pre- comes first."""
        if (nodeid, operation) in self._queued:
            return
        unit = self._unit
        if operation == "demote" and self._gives_up_backlog:
            self._pending.discard(nodeid, operation)
            return
        self._queued.add((nodeid, operation))
        names = {node.nodeid: node.name for node in unit.env.host.table.cluster.nodes}
        node = names.get(nodeid, str(nodeid))  # an operator may have removed the node
        if is_lost:
            # The same promotion returns if the node was released by mistake, as after a wrong confirm-off.
            unit.agent.view.forget(nodeid)
            run_notify_action(unit, Notification(node, operation, is_after=False, is_lost=True))
        notification = Notification(node, operation, is_after=True, is_lost=is_lost)
        run_notify_action(unit, notification, partial(self._on_result, nodeid, operation))

    @property
    def _gives_up_backlog(self) -> bool:
        """True if an operator has ended the wait for the relay log, which post-demote would begin again."""
        unit = self._unit
        state = unit.position.state
        is_forced = unit.env.host.table.replica_record(unit.group).forced
        has_backlog = state is not None and state.applied != state.received
        return is_forced and has_backlog and uses_positions(unit.env.host.table, unit.group)

    def _on_result(self, nodeid: int, operation: str, result: Ran) -> None:
        """Count a failed action as done too, because it must not hold up a failover."""
        if operation == "demote" and result.timed_out and self._may_repeat_post_demote:
            self._ask_about_relay_log(nodeid, [])
        else:
            self._finish(nodeid, operation, stays_pending=False)

    def _ask_about_relay_log(self, nodeid: int, earlier: list[str]) -> None:
        """Ask the server whether post-demote has anything left to do.

        The `mysql` agent waits for certain texts in the process list. They never appear once it has stopped
        the I/O thread, and MySQL has reworded them in 8.0.26. There, that thread may still be reading from
        the demoted primary, so the answer has to equal an `earlier` one.
        """
        replica = self._unit.replica
        host = self._unit.env.host
        if replica is None:  # a reload has come between the two queries
            self._finish(nodeid, "demote", stays_pending=False)
            return

        def on_answer(result: Ran) -> None:
            end = [] if result.status else mariadb.end_of_relay_log(result.output)
            if end and not earlier:
                host.dispatcher.call_later(lambda _: self._ask_about_relay_log(nodeid, end), QUIET_TIME)
                return
            is_done = bool(end) and end == earlier
            self._finish(nodeid, "demote", stays_pending=not is_done and self._may_repeat_post_demote)

        command = mariadb.agents_command(dict(replica.env), mariadb.RELAY_LOG_QUERY)._replace(leased=False)
        name = f"{NODE_CHECK_PREFIX}relay log from node {nodeid} of {replica.name}"
        host.programs.run(host.dispatcher.register(on_answer), name, command, ANSWER_TIME)

    def _finish(self, nodeid: int, operation: str, *, stays_pending: bool) -> None:
        self._queued.discard((nodeid, operation))
        if stays_pending:
            self._timeouts += 1
        else:
            self._pending.discard(nodeid, operation)
        self._on_change()

    @property
    def _may_repeat_post_demote(self) -> bool:
        """True if a timed-out action stays pending, because the relay log has acknowledged writes."""
        replica = self._unit.replica
        if replica is None or not replica.known_agent.applies_in_post_demote:
            return False
        return not self._is_forced


class Follower:
    """Compares the promotions in the table with those that a unit's replica was notified of.

    Calls `on_change` after a timer or an action, which must lead to `update`.
    """

    def __init__(self, unit: LocalUnit, on_change: Callable[[], None]) -> None:
        self._unit = unit
        self._on_change = on_change
        self._announced: Promotion | None = None
        """The latest promotion that is known only from its `NotifyAgents` message."""
        self._has_seen_announcement = False
        """True once this daemon has got the message that follows a promote action, in whatever state."""
        self._is_view_assumed = False
        """True from `_create_view` until the next such message, if the view names a promotion."""
        self._was_standby = False
        """True if the previous comparison found a standby replica."""
        self._target: Promotion | None = None
        """The promotion to which the following fields refer."""
        self._is_late = False
        """True if the promotion is older than this daemon, or than the end of the replica's start."""
        self._attempts = 0
        self._request = 0
        """The number of the notify action that runs or is queued, or 0."""
        self._delay = RETRY_DELAY_MIN
        self._retry_timer: Alarm | None = None
        self._overdue_timer: Alarm | None = None

    def update(self) -> None:
        """Run the notify action if it is due."""
        if self._unit.replica is None:
            return
        self._correct_inherited_view()
        self._aim()
        if self._target is not None and not (self._request or self._retry_timer) and self._may_repeat:
            self._notify(self._target)

    def on_announced(self, message: NotifyAgents) -> bool:
        """Handle the message that follows a promote action. Return False if the replica is no standby."""
        self._has_seen_announcement = True
        was_assumed, self._is_view_assumed = self._is_view_assumed, False
        if not self._is_standby:
            return False
        if was_assumed:  # the table shows a promotion before this message, so it may have been this one
            self._unit.agent.view.clear(is_notified=True)
        table = self._unit.env.host.table
        primary = table.cluster.units[message.unit]
        if may_hide_promotion(table, primary):
            self._announced = Promotion(primary.nodeid, NO_STAMP)
            self._unit.agent.view.forget(primary.nodeid)
            self._set_target(None)
        self._aim()
        # Like every other notification, the first is also passed on in mode HOLD and in maintenance.
        if self._target is not None and not self._attempts:
            self._notify(self._target)
        return True

    def reset(self) -> None:
        """Cancel the timers, and ignore the result of a running action."""
        self._announced = None
        self._was_standby = False
        self._set_target(None)

    @property
    def _is_standby(self) -> bool:
        """True if the unit has a started replica that gets notifications, and is not to be promoted."""
        return self._unit.takes_notifications and not self._unit.is_assigned_active

    @property
    def _may_repeat(self) -> bool:
        unit = self._unit
        assert unit.replica is not None
        if unit.mode is not Mode.RUN or unit.may_be_run_by_hand or unit.to_readopt:
            return False
        if unit.env.faults or unit.stopping_for:
            return False
        wait = unit.neighbours.waits.get(unit)
        if wait is not None and wait.reason is WaitReason.DEMOTION:
            return True  # the replica stops only after its primary
        return unit.activity is not Activity.STOPPING and unit.should_run(unit.replica)

    def _correct_inherited_view(self) -> None:
        """Publish the change of role whose end an earlier daemon has missed."""
        unit = self._unit
        view = unit.agent.view
        if not view.is_inherited or unit.mode is not Mode.RUN or unit.to_readopt or unit.inherited:
            return
        if (stored := view.current) is None or not unit.runs_replica:
            return
        if unit.role.may_write and not stored.promoted:
            view.on_promoted()
        elif stored.promoted and not unit.role.may_write:
            view.clear(is_notified=True)

    def _aim(self) -> None:
        """Choose a promotion that the replica has not been notified of, if there is one."""
        unit = self._unit
        if not self._is_standby:
            self.reset()
            return
        table = unit.env.host.table
        latest = {promotion.nodeid: promotion for promotion in promotions(table, unit.group)}
        if self._announced is not None:
            primary = table.ties.units.get((unit.config.group, self._announced.nodeid))
            roles = [has.role for has in table.unit_assignments[primary.number].values()] if primary else []
            if primary and ACTIVE in roles and primary.nodeid in table.present:
                latest.setdefault(primary.nodeid, self._announced)
            else:
                self._announced = None
        latest.pop(unit.config.nodeid, None)
        view = unit.agent.view
        if view.current is None:
            self._create_view(set(latest.values()))
        unnotified = set() if view.current is None else set(latest.values()) - view.notified
        if self._target not in unnotified:
            self._set_target(min(unnotified, default=None))
            self._is_late = not self._was_standby
        self._was_standby = True

    def _create_view(self, latest: set[Promotion]) -> None:
        """Give its first view to a running replica that has none, such as one that was started by hand.

        The replica counts as notified of a promotion that is older than this daemon. It may have followed for
        months, and a notification would make the `mysql` agent discard its position in the primary's log.
        """
        view = self._unit.agent.view
        if self._has_seen_announcement:
            view.clear(is_notified=True)
        elif latest and self._may_repeat:
            self._is_view_assumed = True
            view.on_notified(latest)

    def _set_target(self, target: Promotion | None) -> None:
        host = self._unit.env.host
        for timer in (self._retry_timer, self._overdue_timer):
            if timer is not None:
                timer.cancel()
        host.dispatcher.cancel(self._request)
        self._target = target
        self._attempts = 0
        self._request = 0
        self._delay = RETRY_DELAY_MIN
        self._retry_timer = None
        self._overdue_timer = host.context.call_later(FOLLOW_TIME, self._on_overdue) if target else None
        self._unit.may_not_follow = False

    def _notify(self, target: Promotion) -> None:
        unit = self._unit
        primary = unit.env.host.table.ties.units[unit.config.group, target.nodeid].node
        is_first = not self._attempts
        self._attempts += 1
        # A repetition may hang like the first attempt, and must hold up no node's stop or promotion.
        run = partial(run_notify_action, unit, is_interruptible=self._is_late or not is_first)
        if unit.agent.awaits_first_promotion:
            # The replica was still starting then. Until pre-promote, MariaDB's agent waits for all nodes
            # before it elects a primary, and would do so in the next failover.
            run(Notification(primary, "promote", is_after=False))
        notification = Notification(primary, "promote", is_after=True)
        self._request = run(notification, partial(self._on_result, target), logs_failure=is_first)

    def _on_result(self, target: Promotion, result: Ran) -> None:
        self._request = 0
        if has_succeeded(result):
            self._unit.agent.view.on_notified({target})
        else:
            self._retry_timer = self._unit.env.host.context.call_later(self._delay, self._on_retry_due)
            self._delay = min(2 * self._delay, RETRY_DELAY_MAX)
        self._on_change()

    def _on_retry_due(self) -> None:
        self._retry_timer = None
        self._on_change()

    def _on_overdue(self) -> None:
        self._unit.may_not_follow = True
        self._on_change()
