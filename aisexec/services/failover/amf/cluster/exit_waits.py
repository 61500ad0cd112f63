"""Decides how long a daemon that has been told to exit waits for the actions of its services.

Every action has a timeout of its own, so the daemon waits for its end and does not estimate it. Only retries
could go on for ever. The daemon therefore stops waiting after a failure.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec.services.failover.amf.cluster.handover import Handover
from aisexec.services.failover.amf.cluster.node_reports import NodeReports
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.runner.inventory import State
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.runner.unit_tasks import DEPENDENCY_POLL_INTERVAL
from aisexec.services.failover.amf.table.demotions import awaits_predecessor
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.totem.types import LOG_NOTICE

RESUME_TIME: Final = 2 * DEPENDENCY_POLL_INTERVAL
"""The seconds within which a unit continues its task after the units that it waits for have stopped."""

TAKEOVER_TIME: Final = 2.0
"""The seconds that a unit gets to begin its start or promotion, which the ring may have to record first."""

ANNOUNCE_TIMEOUT: Final = 5.0
"""The seconds that a new daemon waits for its guard's report, so that it can announce its shutdown."""


class ExitWaits:
    """Answers the questions that `Leaving` repeats until the daemon exits."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, handover: Handover, node_reports: NodeReports
    ) -> None:
        self._status = status
        self._local = local
        self._context = local.host.context
        self._handover = handover
        self._node_reports = node_reports
        self._worked_at = -inf
        self._asked_at = inf
        self._announce_deadline = inf

    def may_wait_to_announce(self) -> bool:
        """Return True for ANNOUNCE_TIMEOUT from the first call."""
        self._announce_deadline = min(self._announce_deadline, self._context.now + ANNOUNCE_TIMEOUT)
        return self._context.now < self._announce_deadline

    def last_progress(self) -> float:
        """Return when a shutdown has last waited for an action, or -inf after a failure."""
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
        units = [unit for unit in self._local.occupied if unit.failed_at < self._asked_at]
        acting = next(filter(_is_acting, units), None) or self._target_of_move()
        if acting is not None or now == self._asked_at:
            self._worked_at = now
        if acting is not None and not self._status.is_exit_delayed:
            self._status.is_exit_delayed = True
            self._context.log(LOG_NOTICE, f"Shutdown waits for a running action of {acting.group.label}")
        may_resume = now < self._worked_at + RESUME_TIME and any(unit.env.waiter.awaited for unit in units)
        may_take_over = now < self._worked_at + TAKEOVER_TIME and self._has_pending_role
        return acting is not None or may_resume or may_take_over

    @property
    def _has_pending_role(self) -> bool:
        """True if a local unit has been made active, and has yet to confirm that."""
        units = self._local.neighbours.units.values()
        return any(has.role is ACTIVE and not has.done for unit in units for has in unit.assignments.values())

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


def _is_acting(unit: LocalUnit) -> bool:
    """Return True while a unit waits for something that has a timeout, and not for another unit."""
    if unit.is_in_maintenance and unit.env.first_check_problem:
        return False  # this wait has no deadline, and the guard keeps the step
    is_backing_off = unit.starting is not None and unit.starting.name not in unit.running
    if unit.env.waiter.awaited and not is_backing_off and unit not in unit.neighbours.waits:
        return True
    return any(record.state is State.STOPPING for record in unit.records.unowned)
