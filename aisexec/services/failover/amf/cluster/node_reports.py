"""Tells the members what runs on this node, whenever the table may be wrong about that.

That is the case after the daemon's start, after the node has lost its assignments, and at shutdown. The node
sends `NodeIdle` or `NodeLeaving` once nothing runs. If its units keep running or cannot be stopped, it lists
them in `NodeRunning`.

Only a node's own message or the ledger's release frees the node of its assignments, its leftovers or its stop
time. A node therefore sends such a message only after its guard has reported, and while its inventory shows
no more than this:

    NodeIdle, NodeLeaving, MismatchIdle   nothing
    NodeRunning                           the units that it lists, and the leftovers in `LeftoverReport`
    a sure Hello                          the units that the table shows, and those leftovers
    ReloadApplied                         the units that the table shows, as they are configured
    LeftoversStopped                      no leftover or unassigned unit that may be active for the instance
    a shorter stop time, a new digest     the units that run as they are configured
    UnitFailed, AssignmentDone of a stop  none of the unit's steps, no boot stray and no inherited orphan

If the guard fails to stop everything, the node lists the remaining units in a `NodeRunning` with `is_stuck`.
The table counts them as possibly active, and marks the node as failed until its `NodeIdle`.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.exit.handover import Handover
from aisexec.services.failover.amf.cluster.leftover_reports import LeftoverReports
from aisexec.services.failover.amf.cluster.maintenance import Maintenance
from aisexec.services.failover.amf.cluster.readoption import Readoption
from aisexec.services.failover.amf.cluster.status import LifecycleEvent, NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import (
    MismatchIdle,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    ReloadApplied,
    RunningUnit,
)
from aisexec.services.failover.amf.reports import Reports
from aisexec.services.failover.amf.runner.inventory import Origin, State
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.events import RESTARTED

NodeReport = NodeIdle | NodeLeaving | NodeRunning


class NodeReports:
    """Sends this node's `NodeReport` messages, one at a time, and its `ReloadApplied`.

    Calls `on_readoption` when it has decided to keep the local units instead of stopping them.
    """

    def __init__(
        self,
        status: NodeStatus,
        local: LocalUnits,
        readoption: Readoption,
        handover: Handover,
        maintenance: Maintenance,
        mismatch: ConfigMismatch,
        leftover_reports: LeftoverReports,
        on_readoption: Callable[[], object],
    ) -> None:
        self._status = status
        self._local = local
        self._reports = local.reports
        self._readoption = readoption
        self._handover = handover
        self._maintenance = maintenance
        self._mismatch = mismatch
        self._leftover_reports = leftover_reports
        self._on_readoption = on_readoption
        self.owes_idle = False
        """True while this node's assignments are void, so it must stop its units and report that it is idle.
        """
        self.idle_reason = RESTARTED
        """The reason that `NodeIdle` and `NodeLeaving` give."""
        self._left_in_ring: int | None = None
        """The ring in which this node's `NodeLeaving` was delivered. A new ring needs the message again."""
        self._delay: Alarm | None = None

    def void_assignments(self, reason: str) -> None:
        """Make this node stop everything and then report that it is idle, for the given reason."""
        self.owes_idle = True
        self.idle_reason = reason

    def delay(self, seconds: float, on_end: Callable[[], None]) -> None:
        """Hold back the reports of a participating node for some time, and then call `on_end`."""
        self._delay = self._local.host.context.call_later(seconds, on_end)

    @property
    def is_in_flight(self) -> bool:
        """True while this node's latest `NodeReport` has not been delivered."""
        return self._reports.in_flight(self) is not None

    @property
    def is_unsure(self) -> bool:
        """True if something may be active on this node that neither the table nor a report shows."""
        status = self._status
        if self._readoption.has_unreported:
            return True
        # A node that is stopping its units will not claim them, so it stays unsure until they have stopped.
        is_stopping = self.owes_idle or status.is_leaving or not status.is_ready
        if is_stopping and self._readoption.has_unlisted:
            return True
        return not self._leftover_reports.is_all_named

    @property
    def can_report_stuck_units(self) -> bool:
        """True if the guard has failed to stop everything, and this node can list what is left."""
        status = self._status
        if self._local.host.guard_stop_failure is None:
            return False
        return status.has_units and self._leftover_reports.is_all_named and not status.is_leaving

    def send_if_due(self) -> None:
        """Report what runs on this node, if the table is out of date and the guard has said what runs."""
        status = self._status
        if not (status.synchronised and self._local.is_known):
            return
        if self._leftover_reports.owes_reload_applied and not self.is_unsure:
            self._reports.send(ReloadApplied, ReloadApplied())
        if not status.participates:
            self._report_as_mismatched()
            return
        if not self._is_due:
            return
        if self.can_report_stuck_units:
            self._report_stuck_units()
        elif not self._local.runs_nothing:
            self._claim_running_units()
        elif status.is_leaving:
            self._send(NodeLeaving(status.ring_seq, self.idle_reason))
        else:
            self._send(NodeIdle(status.ring_seq, self.idle_reason))

    @property
    def has_left(self) -> bool:
        """True if this node's `NodeLeaving` has been delivered in the current ring."""
        return self._left_in_ring == self._status.ring_seq

    @property
    def _is_due(self) -> bool:
        status = self._status
        is_delayed = self._delay is not None and self._delay.pending
        if is_delayed or self.is_in_flight or self.has_left:
            return False
        # During a handover, the scheduler is still moving this node's services one by one.
        has_to_leave = status.is_leaving and not self._handover.is_running
        # The table gives a node no work before its first report.
        is_awaited = status.has_units and not status.is_ready
        # A merge can bring back a failed stop whose end this node has reported in another partition.
        is_outdated = status.table.is_stuck(status.nodeid) and self._local.host.guard_stop_failure is None
        return self.owes_idle or has_to_leave or is_awaited or is_outdated or self._readoption.has_unreported

    def _report_as_mismatched(self) -> None:
        """Report that everything has stopped. A node with another amf.conf cannot keep any unit."""
        status = self._status
        if not self._local.runs_nothing:
            return
        self._mismatch.send_idle()
        if status.is_leaving and not self.is_in_flight and not self.has_left:
            self._reports.send(self, NodeLeaving(status.ring_seq, self.idle_reason))

    def _report_stuck_units(self) -> None:
        """Have the table show what the guard cannot stop, so that only those services wait for this node."""
        status = self._status
        local = self._local
        units = local.neighbours.units
        # The report must be complete, and it cannot name a unit that has no fixed node.
        is_unnamed = any(unit.is_busy and not unit.config.nodeid for unit in units.values())
        if local.inventory.is_searching or is_unnamed:
            return
        running = {claim.unit for claim in local.running_units if not claim.standby}
        shown: set[int] = set()  # the units that may be active according to the table
        stuck: set[int] = set()
        for number, unit in units.items():
            if not (unit.config.nodeid and unit.group.instances):
                continue
            if number in running:
                stuck.add(number)
            if any(assignment.may_be_active for assignment in unit.assignments.values()):
                shown.add(number)
                # A killed component has no role any more, but its failed cleanup must hold the assignment.
                if unit.is_busy or unit.records.has_unowned_work:
                    stuck.add(number)
        if stuck == shown and status.table.is_stuck(status.nodeid):
            return
        listed = tuple(RunningUnit(number, standby=False, complete=False) for number in sorted(stuck))
        # The list leaves out the orphans, so the members must learn of those first.
        self._leftover_reports.report(at_once=True)
        self._send(NodeRunning(status.ring_seq, listed, is_stuck=True))

    def _claim_running_units(self) -> None:
        """Ask to keep the running units, unless they are being stopped."""
        local = self._local
        if local.inventory.count(Origin.BOOT_STRAY, State.STUCK) and not self._status.is_leaving:
            # A boot stray has failed to stop, so this node cannot report that it is idle. Instead it reports
            # the stray's unit as running.
            self.owes_idle = False
            self._readoption.start()
            self._on_readoption()
        # `NodeRunning` must list every unit that is doing work, including those with a boot stray that could
        # not be stopped. So it waits until the search for boot strays has finished.
        is_complete = self._leftover_reports.is_all_named and not local.inventory.is_searching
        if not is_complete or local.host.mode is Mode.STOP:
            return
        units = self._readoption.claim()
        if units is not None:
            self._send(NodeRunning(self._status.ring_seq, tuple(units)))

    def _send(self, message: NodeReport) -> None:
        assert not self.is_in_flight, "a node has one report in flight at a time"
        # The report can make this node eligible for work. Its state file may hold administrative settings
        # that the table lacks, such as an operator's lock on a unit, so those must reach the table first.
        self._maintenance.send_newer_admin_state()
        self._reports.send(self, message, again=True)

    def on_delivered(self, message: NodeReport) -> None:
        """Note that this node's own report has been delivered."""
        if isinstance(message, NodeRunning):
            self._readoption.on_claim_delivered()
            return
        self.owes_idle = False
        if isinstance(message, NodeLeaving):
            self._left_in_ring = message.ring
            self._status.advance(LifecycleEvent.LEAVE_DELIVERED)


class ConfigMismatch:
    """Handles a member whose amf.conf differs from the agreed one, on that node as well as on the others.

    The other nodes treat such a mismatched member as lost. The member stops its services and sends
    `MismatchIdle`, and the other nodes then take those services over. The member ignores the other nodes'
    messages and so cannot keep its table up to date. It discards the table, as if it had restarted.

    The agreed amf.conf is the most recent one, whether a node returns, partitions merge or the whole cluster
    starts. A new cluster uses the file that most nodes have, and the lowest node id decides a tie. Nodes send
    definitions to each other only if their traffic has been authenticated since the daemon started.
    """

    def __init__(self, status: NodeStatus, reports: Reports, takeover: Takeover) -> None:
        self._status = status
        self._reports = reports
        self._takeover = takeover

    def send_idle(self) -> None:
        """Report that this mismatched node runs nothing."""
        self._reports.send(MismatchIdle, MismatchIdle(self._status.ring_seq))

    def on_idle(self, nodeid: int, message: MismatchIdle) -> bool:
        """Release the services of a mismatched node. Return False if the message is stale."""
        if message.ring != self._status.ring_seq or nodeid not in self._status.table.mismatched:
            return False
        self._takeover.idle.add(nodeid)
        return True
