"""Decides how long a daemon that has been told to exit waits for the actions of its services.

Every action has a timeout of its own, so the daemon waits for its end and does not estimate it. Only retries
could go on for ever. The daemon therefore stops waiting after a failure.
"""

from __future__ import annotations

from math import inf

from aisexec.exit_limits import GAP_MAX, SYNC_WAIT
from aisexec.services.failover.amf.cluster.exit.handover import Handover
from aisexec.services.failover.amf.cluster.exit.last_vote import LastVote
from aisexec.services.failover.amf.cluster.exit.successors import Successors
from aisexec.services.failover.amf.cluster.node_reports import NodeReports
from aisexec.services.failover.amf.cluster.status import Lifecycle, NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import WaitReason
from aisexec.services.failover.amf.runner.inventory import State
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.demotions import awaits_predecessor
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE


class ExitWaits:
    """Answers the questions that `Exit` repeats until the daemon exits."""

    def __init__(
        self,
        status: NodeStatus,
        local: LocalUnits,
        handover: Handover,
        last_vote: LastVote,
        node_reports: NodeReports,
        ledger: Ledger,
    ) -> None:
        self._status = status
        self._local = local
        self._context = local.host.context
        self._handover = handover
        self._last_vote = last_vote
        self._node_reports = node_reports
        self._ledger = ledger
        self._worked_at = -inf
        self._asked_at = inf
        self._successors: Successors | None = None

    def is_in_gap(self) -> bool:
        """Return True for GAP_MAX after the first question, and after each action."""
        self._asked_at = min(self._asked_at, self._context.now)
        return self._context.now < max(self._asked_at, self._worked_at) + GAP_MAX

    @property
    def can_announce_soon(self) -> bool:
        """True if `NodeLeaving` can be sent, or is worth the wait, as when several nodes stop together."""
        status = self._status
        if status.synchronised:
            return True
        if status.awaits_ledger_since is not None:
            return self._context.now < status.awaits_ledger_since + SYNC_WAIT
        # An earlier ring's announcement holds until this node is in an open term, so it is safe to leave now.
        is_unannounced = status.lifecycle is not Lifecycle.LEFT
        is_recent = self._context.now < status.synchronised_until + SYNC_WAIT
        return is_unannounced and (is_recent or self._ledger.is_sync_harmless)

    def awaits_successor(self) -> bool:
        """Return True while an exit that stops the services would leave one without a current replica."""
        if self._successors is None:
            self._successors = Successors(self._local)
        services = "" if self._has_failed else ", ".join(self._successors.awaited())
        if services and not self._status.awaited_successors:
            self._context.log(LOG_NOTICE, f"Shutdown waits for a current replica of {services}")
        self._status.awaited_successors = services
        return bool(services)

    def last_progress(self) -> float:
        """Return when a shutdown has last waited for an action, or -inf after a failure."""
        if self._last_vote.is_waiting:  # a failure of one service must not get the others killed
            self._worked_at = self._context.now
            return self._worked_at
        if self._has_failed or not self._status.is_leaving:
            return -inf
        if any(map(_is_acting, self._local.occupied)) or self._handover.awaits_action:
            self._worked_at = self._context.now
        return self._worked_at

    def would_interrupt(self) -> bool:
        """Return True while an exit that leaves the services running would cut one of their tasks short.

        The node works as usual meanwhile, so that no failover waits.
        """
        if self._has_failed:
            return False
        now = self._context.now
        self._asked_at = min(self._asked_at, now)
        known = *self._local.occupied, *self._local.neighbours.units.values()
        units = [unit for unit in dict.fromkeys(known) if unit.failed_at < self._asked_at]
        acting = next(filter(_is_acting, units), None) or self._target_of_move()
        if acting is not None:
            self._worked_at = now
        if acting is not None and not self._status.is_exit_delayed:
            self._status.is_exit_delayed = True
            self._context.log(LOG_NOTICE, f"Shutdown waits for a running action of {acting.group.label}")
        return acting is not None or (self.is_in_gap() and any(map(_has_work_ahead, units)))

    def _target_of_move(self) -> LocalUnit | None:
        """Return a unit that takes over when a stop has ended. Its service would otherwise go elsewhere."""
        table = self._status.table
        if self._local.host.mode is not Mode.RUN or table.maintenance:
            return None
        units = (unit for unit in self._local.neighbours.units.values() if unit.failed_at < self._asked_at)
        return next((unit for unit in units if awaits_predecessor(table, unit.config)), None)

    @property
    def _has_failed(self) -> bool:
        """True if a stop has failed, the lease has expired or the guard has died."""
        host = self._local.host
        is_guard_serving = host.has_guard_report and host.guard_stop_failure is None
        return bool(self._local.inventory.stuck) or self._node_reports.owes_idle or not is_guard_serving


def _has_work_ahead(unit: LocalUnit) -> bool:
    """Return True if a unit is within a task, is about to start a step, or has yet to confirm its role."""
    has_pending_role = any(has.role is ACTIVE and not has.done for has in unit.assignments.values())
    wait = unit.neighbours.waits.get(unit)
    # A unit that restarts in place has a confirmed role. If it ran nothing at the exit, it would lose that.
    is_about_to_start = unit.has_failed_without_leader or (wait and wait.reason is WaitReason.UNCHECKED)
    return has_pending_role or bool(is_about_to_start or unit.env.waiter.awaited)


def _is_acting(unit: LocalUnit) -> bool:
    """Return True while a unit waits for something that has a timeout, and not for another unit."""
    if unit.is_in_maintenance and unit.env.first_check_problem:
        return False  # this wait has no deadline, and the guard keeps the step
    is_backing_off = unit.starting is not None and unit.starting.name not in unit.running
    if unit.env.waiter.awaited and not is_backing_off and unit not in unit.neighbours.waits:
        return True
    return any(record.state is State.STOPPING for record in unit.records.unowned)
