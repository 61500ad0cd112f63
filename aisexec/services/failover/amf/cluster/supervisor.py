"""The supervisor, which decides whether this node's units may run, and reports what runs to the cluster."""

from __future__ import annotations

from typing import Final

from aisexec.services.base.lease import RENEWAL
from aisexec.services.base.programs import Clean, Resumed
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.watchdog.engine import SELF_FENCE_KEY
from aisexec.services.failover.amf.cluster.config_mismatch import ConfigMismatch
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.maintenance import Maintenance
from aisexec.services.failover.amf.cluster.readoption import Readoption
from aisexec.services.failover.amf.cluster.reload_barrier import ReloadBarrier
from aisexec.services.failover.amf.cluster.service_lease import ServiceLease
from aisexec.services.failover.amf.cluster.status import Lifecycle, LifecycleEvent, NodeStatus
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import (
    DaemonRestarting,
    Hello,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    Send,
)
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.admin_state import ADMIN_STATE_FILE, is_in_maintenance_by_file
from aisexec.services.fencing.unfencing import LocalServices
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

RESTARTED: Final = "node restarted"
"""The default reason why nothing runs on a node."""


class Supervisor:
    """Sets the runner's mode, and sends this node's `Hello`, `NodeIdle`, `NodeRunning` and `NodeLeaving`."""

    def __init__(
        self,
        status: NodeStatus,
        send: Send,
        local: LocalUnits,
        sync: TableSync,
        takeover: Takeover,
        handshake: Handshake,
    ) -> None:
        self._context = context = local.host.context
        self._status = status
        self._send = send
        self._local = local
        self._sync = sync
        self._takeover = takeover
        self._handshake = handshake
        self.maintenance = Maintenance(context, status, send)
        self.mismatch = ConfigMismatch(status, send, takeover)
        self.barrier = ReloadBarrier(status, send, local, self.reconcile)
        self.readoption = Readoption(context, status, local, self._on_readoption_refused)
        self.service_lease = ServiceLease(
            status, send, local, takeover, self.readoption, self._on_lease_expired
        )
        self._must_report_idle = False
        """True if this node's assignments are invalid, so it must stop its units and report that it is idle.
        """
        self._idle_reason = RESTARTED
        self._report_in_ring: int | None = None
        """The ring in which this node has sent a report that has not been delivered yet."""
        self._left_in_ring: int | None = None
        """The ring in which `NodeLeaving` was delivered. It counts only for that ring, so it is repeated."""
        self._lease_expired_at = float("-inf")
        self._report_delay: Alarm | None = None
        self._unfencing = takeover.ledger.unfencing
        self._unfencing.services = LocalServices(self._is_idle, self._stop_for_unfencing, self._on_unfencing)

    # The runner's mode.

    def update_mode(self) -> bool:
        """Recompute what the local units may do. Return True if they need to be re-evaluated."""
        status, host = self._status, self._local.host
        is_ready = status.is_ready and not self._must_report_idle
        # Anything started while `NodeRunning` is in flight would be erased from the table on its delivery.
        may_follow = is_ready and status.synchronised and status.table.may_assign and not self._is_reporting
        if may_follow:
            self.readoption.finish()
        is_readopting = status.has_units and not self._must_report_idle and self.readoption.is_pending
        before, host.unfencing_problem = host.mode, self._unfencing.problem
        if not (is_ready or is_readopting) or status.is_leaving or not status.participates:
            host.mode = Mode.STOP
        elif self._unfencing.is_pending:
            host.mode = Mode.HOLD
        elif may_follow and status.is_guard_ready and self._sync.is_consistent:
            host.mode = Mode.RUN
        else:
            host.mode = Mode.HOLD
        released = host.mode is Mode.RUN and self.barrier.release(self._takeover.lost)
        return released or host.mode is not before

    def reconcile(self) -> None:
        """Update the mode, re-evaluate all local units, and send any report or hello that is due."""
        self.update_mode()
        self._local.reconcile_all()
        self.report_if_due()
        self.repeat_hello_if_sure()

    def update_lease(self) -> None:
        """Start the lease if this node has work, and confirm it if maintenance has ended."""
        status = self._status
        self.service_lease.start_if_needed()
        is_steady = not (self.readoption.is_pending or self._local.host.mode is Mode.STOP)
        if status.synchronised and status.is_guard_ready and is_steady and not status.in_maintenance:
            self.maintenance.confirm_lease()
        # The other nodes may rely on this node's lease again once its guard enforces one or runs nothing.
        is_limited = self.service_lease.lease.is_running and not self.service_lease.is_unlimited
        is_enforced = is_limited or not self._local.is_busy
        is_known = status.is_guard_ready and not self.readoption.is_pending
        has_lease = is_enforced and (is_known if status.table.cluster.units else self._local.is_known)
        is_wanted = status.in_maintenance or status.table.is_in_maintenance(status.nodeid)
        if status.synchronised and has_lease and not is_wanted:
            self._takeover.ledger.want_unleased(False)

    def on_start(self) -> None:
        """Tell the ledger of maintenance at once: after an upgrade from 1.3.4, only AMF's file has it."""
        if self._is_in_maintenance_by_file:
            self._takeover.ledger.want_unleased(True)

    @property
    def _is_in_maintenance_by_file(self) -> bool:
        stored = self._context.machine.load(ADMIN_STATE_FILE)
        return is_in_maintenance_by_file(self._status.table, stored, self._status.nodeid)

    def void_assignments(self, reason: str) -> None:
        """Make this node stop everything and then report that it is idle, for the given reason."""
        self._must_report_idle, self._idle_reason = True, reason

    def _on_readoption_refused(self) -> None:
        if self._status.is_ready:  # otherwise the units stop anyway
            self.void_assignments("services could not be re-adopted")
        self.reconcile()

    def _on_lease_expired(self) -> None:
        self.void_assignments("lease expired without quorum")
        now = self._context.now
        if now < self._lease_expired_at + RENEWAL:
            # A ring of one node delivers without the token, which alone renews the lease. Without this delay
            # the node would get work and lose it again in a tight loop.
            self._report_delay = self._context.call_later(RENEWAL, self.reconcile)
        self._lease_expired_at = now
        self.reconcile()

    # Unfencing.

    def _is_idle(self) -> bool:
        return self._local.runs_nothing

    def _stop_for_unfencing(self) -> None:
        status = self._status
        if not status.is_guard_ready or self._is_idle() or self._must_report_idle:
            return
        if not (status.table.is_in_maintenance(status.nodeid) or self._is_in_maintenance_by_file):
            self.void_assignments("the node has no access to fenced storage")
            self.reconcile()

    def _on_unfencing(self) -> None:
        self.reconcile()
        self.update_lease()

    # Hello.

    @property
    def _is_unsure(self) -> bool:
        """True if something may be active on this node that the table does not show."""
        status, readoption = self._status, self.readoption
        is_stopping = self._must_report_idle or status.is_leaving or not status.is_ready
        is_listed = not (readoption.has_unreported or (is_stopping and readoption.has_unlisted))
        return not self._local.runs_only(lambda unit: is_listed)

    def send_hello(self) -> None:
        """Send this node's hello."""
        self._send(self._handshake.make_hello(unsure=self._is_unsure, busy=self._local.is_busy))

    def repeat_hello_if_sure(self) -> None:
        """Send another hello if the last one was unsure and the table now covers what runs here."""
        if self._handshake.sent_unsure and self._status.synchronised and not self._is_unsure:
            self.send_hello()

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Handle a member's hello, which may be the last one that this node's claim was waiting for."""
        self.readoption.on_hello(nodeid)
        if self.readoption.is_pending:
            self.report_if_due()
        self._handshake.on_hello(nodeid, hello)

    # Reports of what runs here.

    @property
    def _is_reporting(self) -> bool:
        return self._report_in_ring == self._status.ring_seq

    def report_if_due(self) -> None:
        """Tell the cluster what runs on this node, if the table is wrong about it and the answer is known."""
        status, local = self._status, self._local
        if not (status.synchronised and local.is_known):
            return
        self.barrier.send_if_due(lambda: self._is_unsure)
        if not status.participates:
            if local.runs_nothing:
                self.mismatch.send_idle()
                self._takeover.ledger.want_unleased(False)  # it gets no work, and no end of maintenance
                if status.is_leaving and not self._is_reporting and self._left_in_ring != status.ring_seq:
                    self._report_in_ring = status.ring_seq
                    self._send(NodeLeaving(status.ring_seq, self._idle_reason))
            return
        is_due = self._must_report_idle or status.is_leaving or (status.has_units and not status.is_ready)
        is_delayed = self._report_delay is not None and self._report_delay.pending
        if is_delayed or self._is_reporting or self._left_in_ring == status.ring_seq:
            return
        if not (is_due or self.readoption.has_unreported):
            return
        if not local.runs_nothing:
            self._claim_running_units()
        else:
            self._report((NodeLeaving if status.is_leaving else NodeIdle)(status.ring_seq, self._idle_reason))

    def _claim_running_units(self) -> None:
        local = self._local
        if local.strays.stuck and not self._status.is_leaving:  # this node cannot become idle
            self._must_report_idle = False
            self.readoption.start()
            self.update_mode()
        # A claim names every unit that is doing work, and a stray once its stop has failed.
        is_complete = local.runs_only() and local.strays.is_search_finished
        may_claim = is_complete and local.host.mode is not Mode.STOP
        if may_claim and (units := self.readoption.claim()) is not None:
            self._report(NodeRunning(self._status.ring_seq, tuple(units)))

    def _report(self, message: NodeIdle | NodeLeaving | NodeRunning) -> None:
        self._report_in_ring = message.ring
        self.maintenance.send_newer_admin_state()  # locks must be known before this node gets work
        self._send(message)

    def on_report_delivered(self, message: NodeIdle | NodeLeaving | NodeRunning) -> None:
        """Note that this node's own report has been delivered."""
        self._report_in_ring = None
        if isinstance(message, NodeRunning):
            self.readoption.on_claim_delivered()
            return
        self._must_report_idle = False
        if isinstance(message, NodeLeaving):
            self._left_in_ring = message.ring
            self._status.advance(LifecycleEvent.LEAVE_DELIVERED)

    def on_reload(self) -> None:
        """Allow the report in flight to be repeated: it carries the old digest, so all nodes will drop it."""
        self._report_in_ring = None

    def on_table_adopted(self) -> None:
        """Start re-adopting the services that run here, which the table received in a merge may lack."""
        status = self._status
        if status.has_units and not self._must_report_idle and self._local.is_busy:
            self.readoption.start()

    # The guard, and shutdown.

    def on_guard_resumed(self, event: Resumed) -> None:
        """Take over the services that the guard has kept running since an earlier daemon."""
        self.readoption.start()
        self._unfencing.on_services_resumed()
        self._local.on_guard_resumed(event.held)
        self._on_guard_ready()
        self.reconcile()
        self.update_lease()

    def on_guard_clean(self, event: Clean) -> None:
        """Handle the guard's report that nothing runs: it has just started, or it has stopped everything."""
        is_first = not self._status.is_guard_ready
        self.service_lease.pause_recovery.cancel()
        if not is_first:
            self._context.log(LOG_WARNING, f"The guard has stopped all services on this node: {event.reason}")
        self.void_assignments(self._idle_reason if is_first else f"stopped by the guard: {event.reason}")
        self.update_mode()  # first, or the units would start again under their void assignments
        self._local.on_guard_stopped_all()
        if is_first:
            self._local.search_for_strays()
        self._on_guard_ready()

    def after_guard_event(self) -> None:
        """Continue stopping the local units, if they have to stop."""
        if self._local.host.mode is Mode.STOP or self._must_report_idle:
            self.reconcile()
        else:
            self.repeat_hello_if_sure()

    def _on_guard_ready(self) -> None:
        # Other services may delay the daemon's exit, so an earlier stop request must still prevent starts.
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
            self._send(DaemonRestarting())
            return True
        counted_on = status.is_ready or self._local.is_busy
        status.advance(LifecycleEvent.STOP_WHILE_COUNTED_ON if counted_on else LifecycleEvent.STOP_WHILE_IDLE)
        self.reconcile()
        # The other of two nodes needs `NodeLeaving` even from an idle node, or it would wait for proof.
        has_services = bool(status.table.cluster.units) or not status.participates
        return counted_on or (has_services and self._takeover.ledger.is_two_node)

    def _may_leave_services_running(self) -> bool:
        """Return True if this node is in maintenance, or if its daemon will be back within the lease."""
        machine, takeover = self._context.machine, self._takeover
        if self._local.runs_dlm:
            return False  # dlm_controld would exit with its lockspaces, and the node would have to be fenced
        if self._is_in_maintenance_by_file:
            return True  # the guard knows whether a lease applies
        if self._context.map.text(SELF_FENCE_KEY) == "yes":
            return False  # nothing would feed the watchdog
        # Until the ring is synchronised, `DaemonRestarting` may not get out, and this node would be fenced.
        is_safe_from_fencing = (
            self.readoption.has_all_hellos or not takeover.ledger.fencing.config.is_configured
        )
        return machine.is_restarting and takeover.services_survive_daemon and is_safe_from_fencing

    @property
    def is_stopping(self) -> bool:
        """True during shutdown, while services still run or `NodeLeaving` can be and has yet to be sent."""
        status = self._status
        is_unfinished = status.is_leaving and status.lifecycle is not Lifecycle.LEFT
        return is_unfinished and (self._local.is_busy or status.synchronised)
