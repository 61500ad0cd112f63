"""The supervisor, which decides whether this node's units may run.

The table says where each service should run. The supervisor says whether this node may act on that now, by
setting the runner's mode:

    RUN    the units follow their assignments
    HOLD   the units keep what runs, and start nothing else
    STOP   the units stop everything
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from aisexec.services.base.lease import RENEWAL
from aisexec.services.base.programs import Clean, GuardLost, ProgramEvent, Resumed, StopFailed
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.failover.amf.cluster.exit.handover import Handover
from aisexec.services.failover.amf.cluster.exit.last_vote import LastVote
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.holdings import Holdings
from aisexec.services.failover.amf.cluster.leftover_reports import LeftoverReports
from aisexec.services.failover.amf.cluster.leftover_tracker import LeftoverTracker
from aisexec.services.failover.amf.cluster.maintenance import Maintenance
from aisexec.services.failover.amf.cluster.node_reports import ConfigMismatch, NodeReports
from aisexec.services.failover.amf.cluster.readoption import Readoption
from aisexec.services.failover.amf.cluster.restarts import restart_obstacle
from aisexec.services.failover.amf.cluster.service_lease import ServiceLease
from aisexec.services.failover.amf.cluster.status import Lifecycle, LifecycleEvent, NodeStatus
from aisexec.services.failover.amf.cluster.sync import MISMATCH_GRACE_TIME, TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import DaemonRestarting, Hello, Send
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.node_fitness import NodeFitness
from aisexec.services.fencing.unfencing import LocalServices
from aisexec.services.history.engine import History
from aisexec.services.ledger.decision import Claim
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING


class Supervisor:
    """Sets the runner's mode from the ring, the lease, the guard's reports and the daemon's lifecycle.

    The handlers only change state. The engine calls `settle` after each input, and whenever this class calls
    `on_change`.
    """

    def __init__(
        self,
        status: NodeStatus,
        send: Send,
        local: LocalUnits,
        fitness: NodeFitness,
        sync: TableSync,
        takeover: Takeover,
        handshake: Handshake,
        quorum: Quorum,
        history: History,
        on_change: Callable[[], None],
    ) -> None:
        self._context = local.host.context
        self._status = status
        self._reports = local.reports
        self._local = local
        self._fitness = fitness
        self._sync = sync
        self._takeover = takeover
        self._handshake = handshake
        self._on_change = on_change
        self._are_all_units_due = False
        """True if the next `settle` has to re-evaluate all local units."""
        self._due_units: list[int] = []
        """The units that the next `settle` has to re-evaluate, although the table has not changed them."""
        self._unstopped: list[str] = []
        """The components that the guard cannot stop, if it has named them, until it reports `Clean`."""
        self._lease_expired_at = float("-inf")
        self._reload_grace: Alarm | None = None
        self._leaves_services_running = False

        self.holdings = Holdings(status, local)
        self.handover = Handover(status, local, history, self.recheck)
        self.last_vote = LastVote(status, local, takeover.ledger, quorum, history)
        self.maintenance = Maintenance(self._context, status, local.reports)
        self.mismatch = ConfigMismatch(status, local.reports, takeover)
        self.leftover_tracker = LeftoverTracker(status, local, takeover)
        self._leftover_reports = LeftoverReports(status, local, self.leftover_tracker)
        self.readoption = Readoption(self._context, status, local, self._on_readoption_refused)
        self.service_lease = ServiceLease(
            status, send, local, takeover, self.readoption, self._on_lease_expired
        )
        self.node_reports = NodeReports(
            status,
            local,
            self.readoption,
            self.handover,
            self.maintenance,
            self.mismatch,
            self._leftover_reports,
            on_readoption=self.update_mode,
        )
        self._unfencing = takeover.ledger.fences.unfencing
        self._unfencing.services = LocalServices(self._is_idle, self._stop_for_unfencing, self.recheck)

    @property
    def _are_assignments_void(self) -> bool:
        """True if other nodes may have taken this node's services over, whatever its table says."""
        return self.node_reports.owes_idle

    # Acting on the current state.

    def recheck(self) -> None:
        """Have the next `settle` re-evaluate all local units."""
        self._are_all_units_due = True
        self._on_change()

    def settle(self, changed_units: Iterable[int]) -> bool:
        """Update the lease, the local units and this node's reports to match the current state.

        `changed_units` are the units whose entries in the table have changed. Return True if the mode has
        changed, in which case all units have been re-evaluated.
        """
        # This comes first, so that no confirmation of a stop lets a service move under an outdated decision.
        self.last_vote.update()
        self._inherit_failed_stop()
        self.update_lease()
        has_new_mode = self.update_mode()
        # Update the lease again, because `update_mode` may have ended re-adoption.
        self.service_lease.update()
        self._run_units(changed_units, has_new_mode=has_new_mode)
        self._send_reports()
        return has_new_mode

    def _run_units(self, changed_units: Iterable[int], *, has_new_mode: bool) -> None:
        """Let each unit that may have work begin its next task. A pass over all units is too slow for that.
        """
        local = self._local
        units = [*changed_units, *self._due_units]
        self._due_units = []
        local.note_assignments(local.runners if self._are_all_units_due or has_new_mode else units)
        # The guard must have a lease before a unit asks it to start anything.
        self._start_and_confirm_lease()
        if self.leftover_tracker.update():
            units += [unit.config.number for unit in local.neighbours.waits]
        units += self._takeover.disks.unmanaged.update()
        are_all_due = self._are_all_units_due or has_new_mode
        # Clear the flag first, because a unit may set it again.
        self._are_all_units_due = False
        if are_all_due:
            local.reconcile_all()
        else:
            local.reconcile(units)
        local.sweep()

    def _send_reports(self) -> None:
        self._takeover.disks.unmanaged.report()  # the members must know of a mount before this node leaves
        # The leftovers come next, because `NodeRunning` and a sure hello do not mention them.
        self._leftover_reports.report()
        self._leftover_reports.release_instances()
        self._leftover_reports.report_waits()
        self._fitness.report_foreign_mounts()  # `NodeIdle` can begin a failback
        self.node_reports.send_if_due()
        self._report_holdings()
        # The coordinator assigns no work until an unsure hello has been followed by a sure one.
        if self._handshake.sent_unsure and self._status.synchronised and not self.node_reports.is_unsure:
            self.send_hello()

    # The runner's mode.

    def update_mode(self) -> bool:
        """Recompute what the local units may do. Return True if they need to be re-evaluated."""
        host = self._local.host
        before = host.mode, host.is_supervising, host.keeps_removed
        may_follow = self._may_follow_table
        if may_follow:
            # The table shows everything that runs here, so nothing is left to re-adopt.
            self.readoption.finish()
        host.unfencing_problem = self._unfencing.problem
        self._local.neighbours.are_assignments_void = self._are_assignments_void
        host.keeps_removed = self._keeps_removed
        host.reports_stuck_units = self.node_reports.can_report_stuck_units
        host.mode = self._choose_mode(may_follow=may_follow)
        if host.mode is Mode.RUN:
            # The cluster has confirmed the assignments, however long the daemon was away.
            host.is_back_late = False
        if self._status.is_leaving:
            has_term = self._takeover.claim is not Claim.NOTHING
            host.mode = self.handover.update(host.mode, has_term=has_term)
        # In mode HOLD, the units still check what they run and restart it in place, unless that is barred.
        is_barred = self._unfencing.is_pending or self.maintenance.is_stored_as_on
        host.is_supervising = host.mode is Mode.HOLD and not is_barred
        host.stored_maintenance = self.maintenance.stored_groups
        host.is_maintenance_stored = self.maintenance.is_stored_as_on
        self._due_units += self._update_disks()
        return (host.mode, host.is_supervising, host.keeps_removed) != before

    @property
    def _may_follow_table(self) -> bool:
        """True if this node's assignments in the table are valid, and the ring may assign work."""
        status = self._status
        if not status.is_ready or self._are_assignments_void:
            return False
        # `NodeRunning` replaces the table's list of what runs here, so its delivery would erase anything
        # that was started after it was sent.
        if self.node_reports.is_in_flight:
            return False
        return status.synchronised and status.table.may_assign and self.service_lease.lease.valid

    def _choose_mode(self, *, may_follow: bool) -> Mode:
        """Return the mode for a node that is not shutting down."""
        status = self._status
        if self._are_assignments_void or not status.participates:
            return Mode.STOP
        # If the table does not count on this node, its services may run only while it tries to claim them.
        is_readopting = status.has_units and self.readoption.is_pending
        if not (status.is_ready or is_readopting):
            return Mode.STOP
        # A service would fail without access to its storage.
        if self._unfencing.is_pending:
            return Mode.HOLD
        # The daemon's exit would interrupt a task that began now.
        if self._leaves_services_running:
            return Mode.HOLD
        if may_follow and status.is_guard_ready and self._sync.is_consistent:
            return Mode.RUN
        return Mode.HOLD

    @property
    def _keeps_removed(self) -> bool:
        """True if maintenance postpones the stop of the services that a reload has removed."""
        status = self._status
        if self._are_assignments_void or status.is_leaving:
            return False
        # A service that no report can name would keep the next ring from assigning work, so it stops at once.
        if not self._leftover_reports.can_report:
            return False
        is_stored_as_on = self.maintenance.is_stored_as_on
        if status.has_units:
            return is_stored_as_on or status.table.is_in_maintenance(status.nodeid)
        # No command can name a node without units, so none could end a maintenance of that node. Only the
        # cluster's maintenance (node 0) counts, and the state file until the table is up to date.
        return 0 in status.table.maintenance or (is_stored_as_on and not status.table.may_assign)

    def _update_disks(self) -> list[int]:
        """Update this node's claims to exclusive disks. Return the local units whose wait has changed."""
        lease = self.service_lease
        # After a daemon restart, the guard's lease is still running although this daemon has none yet.
        has_lapsed = lease.has_lapsed and not self.readoption.is_pending
        is_void = self._are_assignments_void or has_lapsed or lease.pause_recovery.is_waiting
        return self._takeover.disks.update(is_void=is_void)

    def _on_readoption_refused(self) -> None:
        # The services must stop. If the table does not mark this node as ready, `update_mode` now chooses
        # STOP anyway. If it does, the node reaches STOP only when its assignments are voided.
        if self._status.is_ready:
            self.node_reports.void_assignments("services could not be re-adopted")
        self.recheck()

    # The lease.

    def on_start(self) -> None:
        """Read from the state file whether this node is in maintenance, and so asks to run without a lease.

        The ledger's charter records which nodes run without a lease. If a node in maintenance started with
        `wants_unleased` False, a mere daemon restart would change the charter.
        """
        self._takeover.wants_unleased = self.maintenance.read()

    def update_lease(self) -> None:
        """Apply the ledger's decision to the lease."""
        lease = self.service_lease
        if not lease.lease.valid and lease.has_lapsed and not lease.pause_recovery.is_waiting:
            # Other nodes may have taken the assignments over, so a new lease must not revive them.
            self.holdings.forget()
        self._update_wants_unleased()
        lease.update()

    def _update_wants_unleased(self) -> None:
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

    def _start_and_confirm_lease(self) -> None:
        """Start the lease if this node has work. After maintenance, tell the others that a lease applies."""
        status = self._status
        self.service_lease.start_if_needed()
        is_steady = not self.readoption.is_pending and self._local.host.mode is not Mode.STOP
        if status.synchronised and status.is_guard_ready and is_steady and not status.in_maintenance:
            self.maintenance.confirm_lease()

    @property
    def may_run_unleased(self) -> bool:
        """True unless the guard is known to enforce a lease, or is known to run nothing."""
        lease = self.service_lease
        # Until re-adoption ends, the guard may still have the unlimited lease of an earlier daemon.
        is_enforced = lease.lease.is_running and not lease.is_unlimited and not self.readoption.is_pending
        if is_enforced:
            return False
        return not self._local.is_known or self._local.is_busy

    def _on_lease_expired(self, reason: str) -> None:
        self.node_reports.void_assignments(reason)
        self.holdings.forget()
        now = self._context.now
        if now < self._lease_expired_at + RENEWAL:
            # The lease has expired twice in quick succession, so delay the `NodeIdle` report. A ring of one
            # node delivers messages without the token, but only a token rotation renews the lease. Without
            # the delay, the node would be assigned work and lose it again in a tight loop.
            self.node_reports.delay(RENEWAL, self.recheck)
        self._lease_expired_at = now
        self.recheck()

    # Unfencing.

    def _is_idle(self) -> bool:
        return self._local.runs_nothing

    def _stop_for_unfencing(self) -> None:
        """Stop the local services, because only an idle node may regain access to fenced storage."""
        status = self._status
        if not status.is_guard_ready or self._is_idle() or self._are_assignments_void:
            return
        # Nothing is stopped during maintenance. The state file may show that before the table does.
        if status.table.is_in_maintenance(status.nodeid) or self.maintenance.read():
            return
        self.node_reports.void_assignments("the node has no access to fenced storage")
        self.recheck()

    # New rings and reloads.

    def send_hello(self) -> None:
        """Send the reports that must precede this node's hello, if they are due, and then the hello."""
        self._report_holdings()
        self._leftover_reports.report(at_once=True)
        hello = self._handshake.make_hello(unsure=self.node_reports.is_unsure)
        self._reports.send(Hello, hello, again=True)

    def _report_holdings(self) -> None:
        """Send `Keep` if this partition may run only the services that its members already hold."""
        status = self._status
        is_due = status.synchronised and status.all_report and self._takeover.claim is Claim.OWN
        # After a pause, this node does not yet know whether it still holds anything.
        if is_due and status.participates and not self.service_lease.pause_recovery.is_waiting:
            self.holdings.report(is_void=self._are_assignments_void)

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Record a member's hello. Re-adoption waits for all hellos before it sends `NodeRunning`."""
        self.readoption.on_hello(nodeid)
        self._handshake.on_hello(nodeid, hello)

    def on_reload(self) -> None:
        """Track the new steps, and look again when all nodes have had enough time to load the file."""
        self.leftover_tracker.on_reload()
        if self._reload_grace is not None:
            self._reload_grace.cancel()
        self._reload_grace = self._context.call_later(2 * MISMATCH_GRACE_TIME, self.recheck)

    def on_table_adopted(self) -> None:
        """Start re-adopting the local services, because the table received in a merge might not show them."""
        self.leftover_tracker.on_table_adopted()
        if self._status.has_units and not self._are_assignments_void and self._local.is_busy:
            self.readoption.start()

    # The guard's reports.

    def on_guard_resumed(self, event: Resumed) -> None:
        """Take over the services that the guard has kept running since an earlier daemon."""
        self.readoption.start()
        self._local.host.is_back_late = event.is_late
        self._unfencing.on_services_resumed()
        self._local.on_guard_resumed(event.held)
        self.leftover_tracker.trust_running()
        self._on_guard_ready()
        self.recheck()

    def on_guard_clean(self, event: Clean) -> None:
        """Handle the guard's report that nothing runs: it has just started, or it has stopped everything."""
        is_first_report = not self._status.is_guard_ready
        self._unstopped = []
        self.service_lease.pause_recovery.cancel()
        if is_first_report:
            reason = self.node_reports.idle_reason
        else:
            self._context.log(LOG_WARNING, f"The guard has stopped all services on this node: {event.reason}")
            reason = f"stopped by the guard: {event.reason}"
        self.node_reports.void_assignments(reason)
        # The mode must change first. Otherwise the units would start again under their void assignments.
        self.update_mode()
        self._local.on_guard_stopped_all()
        if is_first_report:
            # Look for services that were started at boot, outside cluster control.
            self._local.sweeper.search()
        self._on_guard_ready()

    def on_guard_stop_failed(self) -> None:
        """Note that the guard is stopping everything. A restarted daemon has no lease that would show it."""
        self.node_reports.void_assignments("stopped by the guard")
        unstopped = self._context.machine.programs.unstopped
        if unstopped and unstopped != self._unstopped:
            self._unstopped = unstopped
            # The mode must change first, or the stopped units would start again.
            self.update_mode()
            self._local.on_guard_stopped_others(unstopped)

    def _inherit_failed_stop(self) -> None:
        """Take over a stop that has been failing since before this daemon started.

        The guard sends `Clean` only when that stop succeeds, so the daemon would otherwise stay in STARTING.
        """
        status = self._status
        if not self._unstopped or status.lifecycle is not Lifecycle.STARTING:
            return
        # The guard only names the components, so this node needs the cluster's definitions first.
        if status.synchronised and self._leftover_reports.can_report:
            self.update_mode()
            self._local.inherit_unstopped(self._unstopped)
            self._are_all_units_due = True
            self._on_guard_ready()

    def after_guard_event(self, event: ProgramEvent) -> None:
        """Continue stopping the local units, if they have to stop."""
        if self._local.host.mode is not Mode.STOP and not self._are_assignments_void:
            return
        if isinstance(event, Clean | GuardLost | Resumed | StopFailed):
            self.recheck()
            return
        # Any other event concerns one unit, which has handled it. It can only end the waits of other units.
        waiting = [unit for unit in self._local.neighbours.waits if not unit.records.is_removed]
        self._due_units += sorted(unit.config.number for unit in waiting)

    def _on_guard_ready(self) -> None:
        # GUARD_READY sets the lifecycle to RUNNING even if the daemon has already been asked to stop. In that
        # case, call `leave` again. Otherwise units could start while other services delay the daemon's exit.
        must_stop = not self._status.is_guard_ready and self._status.lifecycle is not Lifecycle.STARTING
        self._status.advance(LifecycleEvent.GUARD_READY)
        if must_stop:
            self.leave()

    # Shutdown.

    def leave(self) -> bool:
        """Prepare for the daemon's exit. Return True if the daemon has to wait for AMF."""
        status = self._status
        local = self._local
        if not local.runs_nothing and self._may_leave_services_running():
            self._context.log(LOG_NOTICE, "Leaving services running while the daemon restarts")
            self._context.machine.programs.leave_running()
            self._leaves_services_running = True
            self._reports.state(DaemonRestarting, DaemonRestarting)
            return True
        # With a quorum provider, even an idle node must send `NodeLeaving`. Otherwise the other nodes would
        # treat it as lost: they would wait for it and fence it.
        is_awaited = self._takeover.ledger.has_provider
        is_counted_on = status.is_ready or local.is_busy or (is_awaited and local.is_known)
        self.last_vote.begin()
        if not status.is_leaving:
            self.handover.begin(is_vote_needed=self.last_vote.is_vote_needed)
        if is_counted_on:
            status.advance(LifecycleEvent.STOP_WHILE_COUNTED_ON)
        else:
            status.advance(LifecycleEvent.STOP_WHILE_IDLE)
        self.recheck()
        return is_counted_on or is_awaited

    def _may_leave_services_running(self) -> bool:
        """Return True if this node is in maintenance, or if its daemon will be back within the lease."""
        in_maintenance = self.maintenance.read()
        if restart_obstacle(self._local, self._takeover, in_maintenance=in_maintenance):
            return False
        if in_maintenance:
            return True
        # `DaemonRestarting` keeps the other nodes from fencing this node during the restart. It cannot be
        # sent while any member is still synchronising, so the daemon might exit without having sent it. A
        # member's hello shows that this member has finished synchronising.
        has_fencing = self._takeover.ledger.fences.fencing.config.is_configured
        is_safe_from_fencing = self.readoption.has_all_hellos or not has_fencing
        return self._context.machine.is_restarting and is_safe_from_fencing
