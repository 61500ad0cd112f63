"""The first phase of a node's shutdown, in which the scheduler moves the node's services elsewhere.

The services move as for `aisctl node standby`, which requires a working cluster. If the handover cannot
continue, the node stops its remaining services itself, and `NodeLeaving` releases them all at once.

`NodeStopping` is an obstacle for the node's units, as a lock of the node is, but nothing is stored.
`NodeLeaving` holds until its node is in an open term again, so a daemon whose message has been delivered may
exit during a synchronisation.

A service first waits for those that run `after` it on other nodes, unless their stop fails or makes no
progress for 30 seconds. There is no handover without quorum or a quorum provider, or with an AMF proxy on the
node. It can also be skipped if the shutdown begins during a membership change or a reload.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.config.types.cluster import Kind
from aisexec.exit_limits import HANDOVER_WAIT_MAX
from aisexec.services.failover.amf.cluster.exit.awaited_actions import (
    awaited_actions,
    has_failed_to_stop,
    units_ahead,
    waits_for_scheduler,
)
from aisexec.services.failover.amf.cluster.exit.progress import Progress
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import NodeStopping
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.last_position import receipt_time
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.history.engine import History


class Handover:
    """Decides how long a node that is shutting down keeps following its assignments.

    Calls `on_overdue` after HANDOVER_WAIT_MAX without progress, so that the supervisor calls `update` again.
    """

    def __init__(
        self, status: NodeStatus, local: LocalUnits, history: History, on_overdue: Callable[[], None]
    ) -> None:
        self._context = local.host.context
        self._history = history
        self._status = status
        self._reports = local.reports
        self._local = local
        self._on_overdue = on_overdue
        self._progress = Progress(self._context)
        self._is_waiting = False
        """True while a local unit cannot begin to stop."""
        self._is_overdue = False
        self.awaits_action = False
        """True while a local unit waits for a running action of another unit, on any node."""

    @property
    def is_running(self) -> bool:
        """True while the scheduler moves this node's services."""
        return self._progress.is_watched

    def begin(self, *, is_vote_needed: bool) -> None:
        """Send `NodeStopping`, which asks the cluster to move this node's services.

        There is no handover if a member has no quorum provider.
        """
        status = self._status
        host = self._local.host
        if self._runs_proxied:
            # A proxied component must be stopped before its proxy. A handover does not ensure that order, so
            # skip it and let mode STOP stop the units.
            return
        # Another node's shutdown causes a brief HOLD, and only a handover stops the replicas in order, or
        # all services together with their dependents on other nodes.
        units = self._local.neighbours.units.values()
        has_replica = any(unit.is_busy and status.table.has_replicas(unit.group) for unit in units)
        may_begin = host.mode is Mode.RUN or (host.mode is Mode.HOLD and (has_replica or is_vote_needed))
        if status.all_report and may_begin and self._local.is_busy and self._can_proceed:
            self._progress.watch(self._on_timer)
            self._reports.state(NodeStopping, self._report)

    def _on_timer(self) -> None:
        table = self._status.table
        nodeid = self._status.nodeid
        is_following = self._local.host.mode is Mode.RUN and bool(self._local.awaiting_demotion)
        self.awaits_action = is_following or any(awaited_actions(table, self._history, nodeid))
        if self.awaits_action or not self._is_waiting:
            self._progress.note()
        has_failed = any(has_failed_to_stop(table, unit) for unit in units_ahead(table, nodeid))
        since = self._progress.began_at if has_failed and not is_following else self._progress.idle_since
        self._is_overdue = self._context.now >= since + HANDOVER_WAIT_MAX + receipt_time(table)
        if self._is_overdue:
            self._on_overdue()

    def _report(self) -> NodeStopping | None:
        return NodeStopping(self._status.ring_seq) if self.is_running else None

    def update(self, mode: Mode, *, has_term: bool) -> Mode:
        """End the handover if it is complete or stuck, and return the mode of a node that is shutting down.

        `mode` is the mode that would apply without the shutdown. The handover outlasts the HOLD of a reload
        or a new ring, unless that ring may not run services.
        """
        if not self.is_running:
            return Mode.STOP
        status = self._status
        units = [unit for unit in self._local.neighbours.units.values() if unit.config.nodeid]
        is_held_back = any(waits_for_scheduler(status.table, unit.config) for unit in units)
        self._is_waiting = mode is Mode.HOLD or is_held_back
        is_overdue = self._is_waiting and self._is_overdue
        is_complete = not self._local.awaiting_demotion and not any(unit.assignments for unit in units)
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
        self._progress.end()
        self.awaits_action = False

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
