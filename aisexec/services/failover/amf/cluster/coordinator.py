"""The messages by which quorum and timers take effect: `Go`, `EnterPhase` and `ReleaseNode`.

The table must change only on delivered messages, so the coordinator turns local observations into messages.
Every node runs the handlers, and keeps the timers in case it becomes the coordinator.
"""

from __future__ import annotations

from aisexec.config.types.lease_length import takeover_time
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.service_lease import ServiceLease
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.messages import EnterPhase, Go, ReleaseNode, ReleaseUnit, Send
from aisexec.services.failover.amf.table import updates
from aisexec.services.failover.amf.table.assignments import release
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.ledger.messages import Claim


class Coordinator:
    """Sends `Go` and `EnterPhase` while this node is the coordinator, and applies them on every node."""

    def __init__(
        self,
        context: Context,
        status: NodeStatus,
        send: Send,
        sync: TableSync,
        takeover: Takeover,
        handshake: Handshake,
        service_lease: ServiceLease,
    ) -> None:
        self._context = context
        self._status = status
        self._send = send
        self._sync = sync
        self._takeover = takeover
        self._ledger = takeover.ledger
        self._handshake = handshake
        self._service_lease = service_lease
        self._startup_timer: Alarm | None = None
        self._due_phase: Phase | None = None
        """The phase whose startup timeout has passed, and which only waits for reports."""
        self._announced = Claim.NOTHING
        """The claim in this node's last `Go`, which may not have been delivered yet."""

    def announce_claim(self) -> None:
        """On the coordinator, send `Go` with what this partition may run. A permission waits for hellos."""
        status = self._status
        if not status.synchronised or self._ledger.is_deciding:
            return
        claim = self._takeover.claim()
        if claim and self._handshake.is_waiting:
            # Keeping what already runs depends only on the ledger, so every member renews its lease.
            self._service_lease.lease.valid = status.participates
            self._service_lease.start_if_needed()
            return
        if status.is_coordinator:
            self._announced = claim
            self._send(Go(status.ring_seq, claim))

    def on_go(self, sender: int, message: Go) -> None:
        """Apply the coordinator's announcement of what this partition may run."""
        status, table = self._status, self._status.table
        if message.ring != status.ring_seq or sender != table.coordinator:
            return
        allowed, was_restricted = message.claim != Claim.NOTHING, table.retained is not None
        if allowed and self._ledger.has_provider:
            self._sync.quorate_ring = self._context.newest_quorum.of(status.ring_seq)
        if message.claim == Claim.OWN:
            updates.retain_active(table)
        elif was_restricted:
            updates.lift_retention(table)
        table.may_assign = allowed
        self._service_lease.lease.valid = allowed and status.synchronised
        self.restart_startup_timer()
        if allowed:
            if table.is_in_maintenance(status.nodeid) and not status.in_maintenance:
                self._service_lease.update_maintenance()
            self._takeover.log_lost_nodes()
            self._takeover.release()

    def on_release_node(self, message: ReleaseNode, time: int) -> float | None:
        """Free a lost node's assignments. Return the time when it was lost, if that is known."""
        table, nodeid = self._status.table, message.nodeid
        if message.ring != self._status.ring_seq or nodeid in table.present:
            return None
        updates.release_node(table, nodeid, time, "node lost")
        self._takeover.on_released(nodeid)
        self.restart_startup_timer()
        return self._ledger.lost_at(nodeid)

    def on_release_unit(self, message: ReleaseUnit, time: int) -> float | None:
        """Free the assignments of one unit of a lost node. Return the time when it was lost, if known."""
        table = self._status.table
        unit = table.cluster.units[message.unit]
        if message.ring != self._status.ring_seq or unit.nodeid in table.present:
            return None
        release(table, unit, time, "node lost")
        table.mark_group(unit.group)
        return self._ledger.lost_at(unit.nodeid)

    def after_node_report(self, phase_before: Phase) -> None:
        """Advance the startup or lift a two-node restriction, if a node's report has made that possible."""
        table = self._status.table
        if table.phase is not phase_before:
            self.restart_startup_timer()
        self._enter_due_phase()
        if self._announced is Claim.OWN and not table.unreported:
            self.announce_claim()

    def on_enter_phase(self, message: EnterPhase) -> None:
        """Advance the cluster's startup."""
        if message.phase in tuple(Phase):
            updates.enter_phase(self._status.table, Phase(message.phase))
        self.restart_startup_timer()

    def restart_startup_timer(self) -> None:
        """Set the timeout after which the startup advances even though nodes or units are missing."""
        table, self._due_phase = self._status.table, None
        if self._startup_timer is not None:
            self._startup_timer.cancel()
            self._startup_timer = None
        if table.may_assign and table.phase is not Phase.WORKING and table.cluster.units:
            phase, timeout = Phase(table.phase + 1), table.cluster.startup
            if phase is Phase.STARTING and self._ledger.has_provider:
                # This only gives missing nodes time to boot. The claim in `Go` allows for what they may run.
                waited = self._context.now - self._ledger.memory.began_at
                timeout = max(timeout, takeover_time(self._ledger.lease) - waited)
            self._startup_timer = self._context.call_later(timeout, lambda: self._on_startup_timeout(phase))

    def _on_startup_timeout(self, phase: Phase) -> None:
        self._due_phase = phase
        self._enter_due_phase()

    def _enter_due_phase(self) -> None:
        """Advance the startup after its timeout, unless a node may still run services of which none knows."""
        status, table, phase = self._status, self._status.table, self._due_phase
        if phase is None or phase <= table.phase or not (status.synchronised and status.is_coordinator):
            return
        # No timeout replaces a member's report, or stops the services of a node without a lease.
        if table.phase is Phase.GATHERING and (table.unreported or self._handshake.is_waiting):
            return
        if all(map(self._takeover.is_released, table.absent_without_lease)):
            self._due_phase = None
            self._send(EnterPhase(phase))
