"""The first phase of a node's shutdown, in which the scheduler moves the node's services elsewhere.

The services move as for `aisctl node standby`, which requires a working cluster. If the handover cannot
continue, the node stops its remaining services itself, and `NodeLeaving` releases them all at once.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.config.types.cluster import Kind
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.limits import HANDOVER_WAIT_MAX
from aisexec.services.failover.amf.messages import NodeStopping
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.demotions import stops_in_order
from aisexec.services.failover.amf.table.records import Phase


class Handover:
    """Decides how long a node that is shutting down keeps following its assignments.

    Calls `on_overdue` after HANDOVER_WAIT_MAX, so that the supervisor calls `update` again.
    """

    def __init__(self, status: NodeStatus, local: LocalUnits, on_overdue: Callable[[], None]) -> None:
        self._status = status
        self._reports = local.reports
        self._local = local
        self._on_overdue = on_overdue
        self._deadline: Alarm | None = None
        """The timer for HANDOVER_WAIT_MAX, or None if no handover is in progress.

        The timer is kept after it has fired, until the handover ends.
        """
        self._is_paused = False
        """True while that timer is cancelled, because a local replica waits for a demotion."""

    @property
    def is_running(self) -> bool:
        """True while the scheduler moves this node's services."""
        return self._deadline is not None

    def begin(self) -> None:
        """Send `NodeStopping`, which asks the cluster to move this node's services.

        There is no handover if a member has no quorum provider.
        """
        status = self._status
        host = self._local.host
        if self._runs_proxied:
            # A proxied component must be stopped before its proxy. A handover does not ensure that order, so
            # skip it and let mode STOP stop the units.
            return
        # Another node's shutdown causes a brief HOLD, and only a handover stops the replicas in order.
        units = self._local.neighbours.units.values()
        has_replica = any(unit.is_busy and stops_in_order(status.table, unit.group) for unit in units)
        may_begin = host.mode is Mode.RUN or (host.mode is Mode.HOLD and has_replica)
        if status.all_report and may_begin and self._local.is_busy and self._can_proceed:
            self._deadline = host.context.call_later(HANDOVER_WAIT_MAX, self._on_overdue)
            self._reports.state(NodeStopping, self._report)

    def _report(self) -> NodeStopping | None:
        return NodeStopping(self._status.ring_seq) if self.is_running else None

    def update(self, mode: Mode, *, has_term: bool) -> Mode:
        """End the handover if it is complete or stuck, and return the mode of a node that is shutting down.

        `mode` is the mode that would apply without the shutdown. The handover outlasts the HOLD of a reload
        or a new ring, unless that ring may not run services.
        """
        if self._deadline is None:
            return Mode.STOP
        status = self._status
        units = [unit for unit in self._local.neighbours.units.values() if unit.config.nodeid]
        is_following = bool(self._local.awaiting_demotion)
        if is_following and mode is Mode.RUN:
            # The primary's timeouts limit this wait, so it does not count towards HANDOVER_WAIT_MAX.
            self._deadline.cancel()
            self._is_paused = True
        elif self._is_paused:
            self._deadline = self._local.host.context.call_later(HANDOVER_WAIT_MAX, self._on_overdue)
            self._is_paused = False
        is_waiting = mode is Mode.HOLD or any(unit.is_assigned_active for unit in units)
        is_overdue = is_waiting and not (self._deadline.pending or self._is_paused)
        is_complete = not is_following and not any(unit.assignments for unit in units)
        is_cut_off = status.synchronised and not (has_term and status.all_report)
        if is_complete or is_overdue or is_cut_off or mode is Mode.STOP or not self._can_proceed:
            self._end()
            return Mode.STOP
        # Until the table shows the shutdown, the scheduler may assign work that this node must not start.
        return mode if status.nodeid in status.table.stopping else Mode.HOLD

    def _end(self) -> None:
        """End the handover permanently, so that the node stops its remaining services itself (mode STOP).

        Resuming the handover would make the units follow their assignments again, and so restart those that
        have stopped meanwhile.
        """
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = None

    @property
    def _runs_proxied(self) -> bool:
        for unit in self._local.neighbours.units.values():
            for component in unit.components:
                is_running = component.name in unit.running
                if is_running and component.kind is Kind.EXTERNAL and unit.controls(component):
                    return True
        return False

    @property
    def _can_proceed(self) -> bool:
        table = self._status.table
        return table.phase is Phase.WORKING and not table.is_in_maintenance(self._status.nodeid)
