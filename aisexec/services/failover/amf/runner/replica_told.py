"""Tells a replica of its primary until that has succeeded.

Agents connect a replica to a new primary in the notify action after the promotion. That action is no task of
the unit, so a stop or a promotion never waits for a back-off.

The notification does not wait for the primary to confirm its assignment, because a later step of the primary
may need a replica. Any action but a monitor has the guard kill a repetition. The first attempt is never
interrupted, because it precedes the notification of a demotion, for which the primary waits.

Nothing is repeated in maintenance. A repetition is killed if a start, a stop or a change of role needs the
agent, but the first attempt is never interrupted.

The repetitions continue across daemon restarts, and also end when the replica has started with that primary.
Until a replica has been told, the service is degraded, and a stale replica stays stale. A current one becomes
stale after five seconds, or when the primary is demoted as planned. A move to it waits for up to eight
seconds, and is then refused. <!-- promise: amf-untold-replica --> So is the standby of the primary's node, if
no other replica could take over.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from aisexec.services.base.programs import Ran
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.drivers.replicas import Notification
from aisexec.services.failover.amf.limits import FOLLOW_TIME
from aisexec.services.failover.amf.messages import NotifyAgents, WaitReason
from aisexec.services.failover.amf.runner.replica_notify import has_succeeded, run_notify_action
from aisexec.services.failover.amf.runner.unit_state import Activity, LocalUnit
from aisexec.services.failover.amf.table.promotions import NO_STAMP, Promotion, may_hide_promotion, promotions
from aisexec.services.failover.amf.table.records import ACTIVE

RETRY_DELAY_MIN: Final = 1.0
RETRY_DELAY_MAX: Final = 30.0
"""The bounds of the back-off, in seconds, between two notifications of the same promotion."""


class Follower:
    """Compares the promotions in the table with those that a unit's replica was told of.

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
        """Choose a promotion that the replica has not been told of, if there is one."""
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
        untold = set() if view.current is None else set(latest.values()) - view.told
        if self._target not in untold:
            self._set_target(min(untold, default=None))
            self._is_late = not self._was_standby
        self._was_standby = True

    def _create_view(self, latest: set[Promotion]) -> None:
        """Give its first view to a running replica that has none, such as one that was started by hand.

        The replica counts as told of a promotion that is older than this daemon. It may have followed for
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
