"""The supervisor, which decides whether this node's units may run, and reports what runs to the cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from aisexec.services.base.lease import RENEWAL
from aisexec.services.base.messages import LEVEL_1_8_0
from aisexec.services.base.programs import Clean, GuardLost, ProgramEvent, Resumed, StopFailed
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.config_mismatch import ConfigMismatch
from aisexec.services.failover.amf.cluster.handover import Handover
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.holdings import Holdings
from aisexec.services.failover.amf.cluster.leftover_exchange import LeftoverExchange
from aisexec.services.failover.amf.cluster.maintenance import Maintenance
from aisexec.services.failover.amf.cluster.readoption import Readoption
from aisexec.services.failover.amf.cluster.restarts import restart_obstacle
from aisexec.services.failover.amf.cluster.service_lease import ServiceLease
from aisexec.services.failover.amf.cluster.status import Lifecycle, LifecycleEvent, NodeStatus
from aisexec.services.failover.amf.cluster.sync import MISMATCH_GRACE_TIME, TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import (
    DaemonRestarting,
    Hello,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    ReloadApplied,
    RunningUnit,
    Send,
)
from aisexec.services.failover.amf.runner.inventory import Origin, State
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.events import RESTARTED
from aisexec.services.fencing.unfencing import LocalServices
from aisexec.services.ledger.decision import Claim
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING


class Supervisor:
    """Sets the runner's mode, and sends this node's `Hello`, `NodeIdle`, `NodeRunning` and `NodeLeaving`.

    The handlers only change state. The engine calls `settle` after each input, and whenever this class calls
    `on_change`.
    """

    def __init__(
        self,
        status: NodeStatus,
        send: Send,
        local: LocalUnits,
        sync: TableSync,
        takeover: Takeover,
        handshake: Handshake,
        on_change: Callable[[], None],
    ) -> None:
        self._context = context = local.host.context
        self._status = status
        self._reports = reports = local.reports
        self._local = local
        self._sync = sync
        self._takeover = takeover
        self._handshake = handshake
        self._on_change = on_change
        self._are_all_units_due = False
        self._due_units: list[int] = []
        self.holdings = Holdings(status, local)
        self._handover = Handover(status, local, self.recheck)
        self.maintenance = Maintenance(context, status, reports)
        self.mismatch = ConfigMismatch(status, reports, takeover)
        self.leftover_exchange = LeftoverExchange(status, local, takeover)
        self._reload_grace: Alarm | None = None
        self.readoption = Readoption(context, status, local, self._on_readoption_refused)
        self.service_lease = ServiceLease(
            status, send, local, takeover, self.readoption, self._on_lease_expired
        )
        self._must_report_idle = False
        """True if this node's assignments are invalid, so it must stop its units and report that it is idle.
        """
        self._idle_reason = RESTARTED
        self._unstopped: list[str] = []
        """The components that the guard cannot stop, if it has named them, until it reports `Clean`."""
        self._left_in_ring: int | None = None
        """The ring in which this node's `NodeLeaving` was delivered.

        The message must be repeated in a new ring.
        """
        self._lease_expired_at = float("-inf")
        self._report_delay: Alarm | None = None
        self._unfencing = takeover.ledger.fences.unfencing
        self._unfencing.services = LocalServices(self._is_idle, self._stop_for_unfencing, self.recheck)

    # The runner's mode.

    def update_mode(self) -> bool:
        """Recompute what the local units may do. Return True if they need to be re-evaluated."""
        status, host = self._status, self._local.host
        is_ready = status.is_ready and not self._must_report_idle
        # Do not follow assignments while this node's report is in flight. `NodeRunning` replaces the table's
        # list of what runs here, so its delivery would erase anything that was started after it was sent.
        may_follow = is_ready and status.synchronised and status.table.may_assign and not self._is_reporting
        may_follow &= self.service_lease.lease.valid
        if may_follow:
            self.readoption.finish()
        is_readopting = status.has_units and not self._must_report_idle and self.readoption.is_pending
        before = host.mode, host.is_supervising, host.keeps_removed
        host.unfencing_problem, host.keeps_removed = self._unfencing.problem, self._keeps_removed
        host.reports_stuck_units = self._can_report_stuck_units
        if not (is_ready or is_readopting) or not status.participates:
            host.mode = Mode.STOP
        elif self._unfencing.is_pending:
            host.mode = Mode.HOLD
        elif may_follow and status.is_guard_ready and self._sync.is_consistent:
            host.mode = Mode.RUN
        else:
            host.mode = Mode.HOLD
        host.is_back_late &= host.mode is not Mode.RUN
        if status.is_leaving:
            host.mode = self._handover.update(host.mode, has_term=self._takeover.claim is not Claim.NOTHING)
        is_barred = self._unfencing.is_pending or self.maintenance.is_stored_as_on
        host.is_supervising = host.mode is Mode.HOLD and not is_barred
        host.stored_maintenance = self.maintenance.stored_groups
        self._due_units += self._update_disks()
        return (host.mode, host.is_supervising, host.keeps_removed) != before

    @property
    def _keeps_removed(self) -> bool:
        """True if maintenance postpones the stop of removed services.

        Those that no report can name stop at once, because they would keep the next ring from assigning work.
        """
        status, table, is_stored = self._status, self._status.table, self.maintenance.is_stored_as_on
        if status.has_units:
            is_on = is_stored or table.is_in_maintenance(status.nodeid)
        else:  # no command can name this node, and so none could end its own maintenance
            is_on = 0 in table.maintenance or (is_stored and not table.may_assign)
        must_stop = self._must_report_idle or status.is_leaving
        return is_on and self.leftover_exchange.can_report and not must_stop

    def _update_disks(self) -> list[int]:
        """Return the local units whose wait for a disk has changed."""
        lease, disks = self.service_lease, self._takeover.disks
        # After a daemon restart, the guard's lease is still running although this daemon has none yet.
        has_lapsed = lease.has_lapsed and not self.readoption.is_pending
        return disks.update(is_void=self._must_report_idle or has_lapsed or lease.pause_recovery.is_waiting)

    def recheck(self) -> None:
        """Have the next `settle` re-evaluate all local units."""
        self._are_all_units_due = True
        self._on_change()

    def settle(self, units: Iterable[int]) -> bool:
        """Update the lease, the local units and this node's reports to match the current state.

        `units` are the units whose entries in the table have changed. Return True if the mode has changed, in
        which case all units have been re-evaluated.
        """
        self._inherit_failed_stop()
        self.update_lease()
        has_new_mode = self.update_mode()
        # Update the lease again, because `update_mode` may have ended re-adoption.
        self.service_lease.update()
        local, units, self._due_units = self._local, [*units, *self._due_units], []
        local.note_assignments(local.runners if self._are_all_units_due or has_new_mode else units)
        self._start_and_confirm_lease()
        if self.leftover_exchange.update():
            units += [unit.config.number for unit in local.neighbours.waits]
        are_all_due, self._are_all_units_due = self._are_all_units_due or has_new_mode, False
        if are_all_due:
            local.reconcile_all()
        else:
            local.reconcile(units)
        local.sweep()
        self.leftover_exchange.report()
        self.leftover_exchange.release_instances()
        self.leftover_exchange.report_waits()
        self._report_if_due()
        self._report_holdings()
        if self._handshake.sent_unsure and self._status.synchronised and not self._is_unsure:
            self.send_hello()
        return has_new_mode

    def update_lease(self) -> None:
        """Apply the ledger's decision to the lease.

        If the lease has lapsed, this node first gives up its assignments, which other nodes may have taken
        over.
        """
        lease = self.service_lease
        if not lease.lease.valid and lease.has_lapsed and not lease.pause_recovery.is_waiting:
            self.holdings.forget()
        self._update_wish()
        lease.update()

    def _start_and_confirm_lease(self) -> None:
        """Start the lease if this node has work. After maintenance, tell the others that a lease applies."""
        status = self._status
        self.service_lease.start_if_needed()
        is_steady = not (self.readoption.is_pending or self._local.host.mode is Mode.STOP)
        if status.synchronised and status.is_guard_ready and is_steady and not status.in_maintenance:
            self.maintenance.confirm_lease()

    @property
    def may_run_unleased(self) -> bool:
        """True if services might be running here without a lease.

        It is False only if the guard is known to enforce a lease, or is known to run nothing.
        """
        lease = self.service_lease
        if lease.lease.is_running and not (lease.is_unlimited or self.readoption.is_pending):
            return False
        return not self._local.is_known or self._local.is_busy

    def _update_wish(self) -> None:
        """Decide whether this node asks the ledger to let it run without a lease, as maintenance requires.

        After a daemon restart, the value from the state file stays in effect until the table is up to date.
        """
        status = self._status
        if not status.participates:
            # A mismatched node does not ask, even in maintenance. It gets no work, and it would ignore the
            # command that ends maintenance, because that command carries the digest of another amf.conf.
            self._takeover.wants_unleased = False
        elif status.table.is_in_maintenance(status.nodeid):
            self._takeover.wants_unleased = True
        elif status.synchronised and (status.is_ready or not status.has_units):
            self._takeover.wants_unleased = False

    def on_start(self) -> None:
        """Read from the state file whether this node is in maintenance, and so asks to run without a lease.

        The ledger's charter records which nodes run without a lease. If a node in maintenance started with
        `wants_unleased` False, a mere daemon restart would change the charter.
        """
        self._takeover.wants_unleased = self.maintenance.read()

    def _report_holdings(self) -> None:
        status = self._status
        is_due = status.synchronised and status.all_report and self._takeover.claim is Claim.OWN
        if is_due and status.participates and not self.service_lease.pause_recovery.is_waiting:
            self.holdings.report(is_void=self._must_report_idle)

    def void_assignments(self, reason: str) -> None:
        """Make this node stop everything and then report that it is idle, for the given reason."""
        self._must_report_idle, self._idle_reason = True, reason

    def _on_readoption_refused(self) -> None:
        # The services must stop. If the table does not mark this node as ready, `update_mode` now chooses
        # STOP anyway. If it does, the node reaches STOP only when its assignments are voided.
        if self._status.is_ready:
            self.void_assignments("services could not be re-adopted")
        self.recheck()

    def _on_lease_expired(self) -> None:
        self.void_assignments("lease expired without quorum")
        self.holdings.forget()
        now = self._context.now
        if now < self._lease_expired_at + RENEWAL:
            # The lease has expired twice in quick succession, so delay the `NodeIdle` report. A ring of one
            # node delivers messages without the token, but only a token rotation renews the lease. Without
            # the delay, the node would be assigned work and lose it again in a tight loop.
            self._report_delay = self._context.call_later(RENEWAL, self.recheck)
        self._lease_expired_at = now
        self.recheck()

    # Unfencing.

    def _is_idle(self) -> bool:
        return self._local.runs_nothing

    def _stop_for_unfencing(self) -> None:
        status = self._status
        if not status.is_guard_ready or self._is_idle() or self._must_report_idle:
            return
        if not (status.table.is_in_maintenance(status.nodeid) or self.maintenance.read()):
            self.void_assignments("the node has no access to fenced storage")
            self.recheck()

    # Hello.

    @property
    def _is_unsure(self) -> bool:
        """True if something may be active on this node that the table does not show."""
        status, readoption = self._status, self.readoption
        is_stopping = self._must_report_idle or status.is_leaving or not status.is_ready
        is_listed = not (readoption.has_unreported or (is_stopping and readoption.has_unlisted))
        return not (self.leftover_exchange.is_all_named and is_listed)

    def send_hello(self) -> None:
        """Send the reports that must precede this node's hello, if they are due, and then the hello."""
        self._report_holdings()
        self.leftover_exchange.report(at_once=True)
        hello = self._handshake.make_hello(unsure=self._is_unsure, busy=self._local.is_busy)
        self._reports.send(Hello, hello, again=True)

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Record a member's hello. Re-adoption waits for all hellos before it sends `NodeRunning`."""
        self.readoption.on_hello(nodeid)
        self._handshake.on_hello(nodeid, hello)

    # Reports of what runs here.

    @property
    def _is_reporting(self) -> bool:
        return self._reports.in_flight(self) is not None

    def _report_if_due(self) -> None:
        """Report what runs on this node, if the table is out of date and the guard has said what runs."""
        status, local = self._status, self._local
        if not (status.synchronised and local.is_known):
            return
        if self.leftover_exchange.owes_reload_applied and not self._is_unsure:
            self._reports.send(ReloadApplied, ReloadApplied())
        if not status.participates:
            if local.runs_nothing:
                self.mismatch.send_idle()
                if status.is_leaving and not self._is_reporting and self._left_in_ring != status.ring_seq:
                    self._reports.send(self, NodeLeaving(status.ring_seq, self._idle_reason))
            return
        has_to_leave = status.is_leaving and not self._handover.is_running
        is_due = self._must_report_idle or has_to_leave or (status.has_units and not status.is_ready)
        is_delayed = self._report_delay is not None and self._report_delay.pending
        if is_delayed or self._is_reporting or self._left_in_ring == status.ring_seq:
            return
        if not (is_due or self.readoption.has_unreported):
            return
        if self._can_report_stuck_units:
            self._report_stuck_units()
        elif not local.runs_nothing:
            self._claim_running_units()
        else:
            self._report((NodeLeaving if status.is_leaving else NodeIdle)(status.ring_seq, self._idle_reason))

    @property
    def _can_report_stuck_units(self) -> bool:
        status = self._status
        if self._local.host.guard_stop_failure is None or status.table.protocol_level < LEVEL_1_8_0:
            return False
        return status.has_units and self.leftover_exchange.is_all_named and not status.is_leaving

    def _report_stuck_units(self) -> None:
        """Have the table show what the guard cannot stop, so that only those services wait for this node."""
        status, local = self._status, self._local
        units = local.neighbours.units
        # The report must be complete, and it cannot name a unit that has no fixed node.
        is_unnamed = any(unit.is_busy and not unit.config.nodeid for unit in units.values())
        if local.inventory.is_searching or is_unnamed:
            return
        serving = {n: unit for n, unit in units.items() if unit.config.nodeid and unit.group.instances}
        shown = {
            number
            for number, unit in serving.items()
            if any(assignment.may_be_active for assignment in unit.assignments.values())
        }
        # A killed component has no role any more, but its failed cleanup must still hold the assignment.
        stuck = {n for n in shown if units[n].is_busy or units[n].records.has_unowned_work}
        stuck |= {running.unit for running in local.running_units if not running.standby} & serving.keys()
        if stuck != shown or not status.table.is_stuck(status.nodeid):
            listed = tuple(RunningUnit(number, standby=False, complete=False) for number in sorted(stuck))
            self.leftover_exchange.report(at_once=True)
            self._report(NodeRunning(status.ring_seq, listed, is_stuck=True))

    def _claim_running_units(self) -> None:
        local = self._local
        if local.inventory.count(Origin.BOOT_STRAY, State.STUCK) and not self._status.is_leaving:
            # A boot stray has failed to stop, so this node cannot report that it is idle. Instead it reports
            # the stray's unit as running, with `NodeRunning`.
            self._must_report_idle = False
            self.readoption.start()
            self.update_mode()
        # `NodeRunning` must list every unit that is doing work, including those with a boot stray that
        # could not be stopped. So it waits until the search for boot strays has finished.
        is_complete = self.leftover_exchange.is_all_named and not local.inventory.is_searching
        may_claim = is_complete and local.host.mode is not Mode.STOP
        if may_claim and (units := self.readoption.claim()) is not None:
            self._report(NodeRunning(self._status.ring_seq, tuple(units)))

    def _report(self, message: NodeIdle | NodeLeaving | NodeRunning) -> None:
        # The report can make this node eligible for work. Its state file may hold administrative settings
        # that the table lacks, such as an operator's lock on a unit, so those must reach the table first.
        self.maintenance.send_newer_admin_state()
        self._reports.send(self, message, again=True)

    def on_report_delivered(self, message: NodeIdle | NodeLeaving | NodeRunning) -> None:
        """Note that this node's own report has been delivered."""
        if isinstance(message, NodeRunning):
            self.readoption.on_claim_delivered()
            return
        self._must_report_idle = False
        if isinstance(message, NodeLeaving):
            self._left_in_ring = message.ring
            self._status.advance(LifecycleEvent.LEAVE_DELIVERED)

    def on_reload(self) -> None:
        """Follow the new steps, and look again when all nodes have had enough time to load the file."""
        self.leftover_exchange.on_reload()
        if self._reload_grace is not None:
            self._reload_grace.cancel()
        self._reload_grace = self._context.call_later(2 * MISMATCH_GRACE_TIME, self.recheck)

    def on_table_adopted(self) -> None:
        """Start re-adopting the local services, because the table received in a merge might not show them."""
        status = self._status
        self.leftover_exchange.on_table_adopted()
        if status.has_units and not self._must_report_idle and self._local.is_busy:
            self.readoption.start()

    # The guard, and shutdown.

    def on_guard_resumed(self, event: Resumed) -> None:
        """Take over the services that the guard has kept running since an earlier daemon."""
        self.readoption.start()
        self._local.host.is_back_late = event.is_late
        self._unfencing.on_services_resumed()
        self._local.on_guard_resumed(event.held)
        self.leftover_exchange.trust_running()
        self._on_guard_ready()
        self.recheck()

    def on_guard_stop_failed(self) -> None:
        """Note that the guard is stopping everything. A restarted daemon has no lease that would show it."""
        self.void_assignments("stopped by the guard")
        unstopped = self._context.machine.programs.unstopped
        if unstopped and unstopped != self._unstopped:
            self._unstopped = unstopped
            # The mode must change first, or the stopped units would start again.
            self.update_mode()
            self._local.on_guard_stopped_others(unstopped)

    def _inherit_failed_stop(self) -> None:
        """Continue the earlier daemon's stop, once this node has the cluster's definitions."""
        status = self._status
        if not self._unstopped or status.lifecycle is not Lifecycle.STARTING:
            return
        if status.synchronised and self.leftover_exchange.can_report:
            self.update_mode()
            self._local.inherit_unstopped(self._unstopped)
            self._are_all_units_due = True
            self._on_guard_ready()

    def on_guard_clean(self, event: Clean) -> None:
        """Handle the guard's report that nothing runs: it has just started, or it has stopped everything."""
        is_first = not self._status.is_guard_ready
        self._unstopped = []
        self.service_lease.pause_recovery.cancel()
        if not is_first:
            self._context.log(LOG_WARNING, f"The guard has stopped all services on this node: {event.reason}")
        self.void_assignments(self._idle_reason if is_first else f"stopped by the guard: {event.reason}")
        # The mode must change first. Otherwise the units would start again under their invalid assignments.
        self.update_mode()
        self._local.on_guard_stopped_all()
        if is_first:
            self._local.sweeper.search()
        self._on_guard_ready()

    def after_guard_event(self, event: ProgramEvent) -> None:
        """Continue stopping the local units, if they have to stop."""
        if self._local.host.mode is not Mode.STOP and not self._must_report_idle:
            return
        if isinstance(event, Clean | GuardLost | Resumed | StopFailed):
            self.recheck()
        else:  # the event's own unit has seen it, and can affect only the units that wait
            waiting = (unit for unit in self._local.neighbours.waits if not unit.records.is_removed)
            self._due_units += sorted(unit.config.number for unit in waiting)

    def _on_guard_ready(self) -> None:
        # GUARD_READY sets the lifecycle to RUNNING even if the daemon has already been asked to stop. In that
        # case, call `leave` again. Otherwise units could start while other services delay the daemon's exit.
        must_stop = not self._status.is_guard_ready and self._status.lifecycle is not Lifecycle.STARTING
        self._status.advance(LifecycleEvent.GUARD_READY)
        if must_stop:
            self.leave()

    def leave(self) -> bool:
        """Prepare for the daemon's exit. Return True if the daemon has to wait for AMF."""
        status = self._status
        if not self._local.runs_nothing and self._may_leave_services_running():
            self._context.log(LOG_NOTICE, "Leaving services running while the daemon restarts")
            self._context.machine.programs.leave_running()
            self._reports.state(DaemonRestarting, DaemonRestarting)
            return True
        # With a quorum provider, even an idle node must send `NodeLeaving`. Otherwise the other nodes would
        # treat it as lost: they would wait for it and fence it.
        is_awaited = self._takeover.ledger.has_provider
        counted_on = status.is_ready or self._local.is_busy or (is_awaited and self._local.is_known)
        if not status.is_leaving:
            self._handover.begin()
        status.advance(LifecycleEvent.STOP_WHILE_COUNTED_ON if counted_on else LifecycleEvent.STOP_WHILE_IDLE)
        self.recheck()
        return counted_on or is_awaited

    def _may_leave_services_running(self) -> bool:
        """Return True if this node is in maintenance, or if its daemon will be back within the lease."""
        machine, takeover = self._context.machine, self._takeover
        in_maintenance = self.maintenance.read()
        if restart_obstacle(self._local, takeover, in_maintenance=in_maintenance):
            return False
        # `DaemonRestarting` keeps the other nodes from fencing this node during the restart. It cannot be
        # sent while any member is still synchronising, so the daemon might exit without having sent it. A
        # member's hello shows that this member has finished synchronising.
        is_safe_from_fencing = (
            self.readoption.has_all_hellos or not takeover.ledger.fences.fencing.config.is_configured
        )
        return in_maintenance or (machine.is_restarting and is_safe_from_fencing)

    @property
    def is_stopping(self) -> bool:
        """True during shutdown while services still run, or while `NodeLeaving` is still to be delivered.

        The daemon waits for that message only while the ring is synchronised.
        """
        status = self._status
        is_unfinished = status.is_leaving and status.lifecycle is not Lifecycle.LEFT
        return is_unfinished and (self._local.is_busy or status.synchronised)
