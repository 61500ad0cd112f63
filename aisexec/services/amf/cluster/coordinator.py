"""The messages by which quorum and timers take effect: `Go`, `EnterPhase` and `ReleaseNode`.

The table must change only on delivered messages, so the coordinator turns local observations into messages.
Every node runs the handlers, and keeps the timers in case it becomes the coordinator.
"""

from __future__ import annotations

from aisexec.services.amf.cluster.hello import Handshake
from aisexec.services.amf.cluster.service_lease import ServiceLease
from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.cluster.sync import TableSync
from aisexec.services.amf.cluster.takeover import Takeover
from aisexec.services.amf.messages import EnterPhase, Go, ReleaseNode, Send
from aisexec.services.amf.table import updates
from aisexec.services.amf.table.records import Phase
from aisexec.services.base import Context
from aisexec.services.lease_length import STOPPING
from aisexec.services.ledger.engine import Claim
from aisexec.services.timers import Alarm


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

    def announce_claim(self) -> None:
        """On the coordinator, send `Go` with what this partition may run. A permission waits for hellos."""
        status = self._status
        if status.synchronised and status.is_coordinator and not self._ledger.is_deciding:
            claim = self._takeover.claim()
            if not (claim and self._handshake.is_waiting):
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

    def after_node_report(self, phase_before: Phase) -> None:
        """Advance the startup or lift a two-node restriction, if a node's report has made that possible."""
        table = self._status.table
        if table.phase is not phase_before:
            self.restart_startup_timer()
        if table.retained is not None and not table.unreported:
            self.announce_claim()

    def on_enter_phase(self, message: EnterPhase) -> None:
        """Advance the cluster's startup."""
        if message.phase in tuple(Phase):
            updates.enter_phase(self._status.table, Phase(message.phase))
        self.restart_startup_timer()

    def restart_startup_timer(self) -> None:
        """Set the timeout after which the startup advances even though nodes or units are missing."""
        table = self._status.table
        if self._startup_timer is not None:
            self._startup_timer.cancel()
            self._startup_timer = None
        if table.may_assign and table.phase is not Phase.WORKING and table.cluster.units:
            phase, timeout = Phase(table.phase + 1), table.cluster.startup
            if phase is Phase.STARTING and self._ledger.has_provider:
                # A missing node may be active under a table that all members have forgotten in a restart.
                waited = self._context.now - self._ledger.memory.began_at
                timeout = max(timeout, self._ledger.lease + STOPPING - waited)
            self._startup_timer = self._context.call_later(timeout, lambda: self._on_startup_timeout(phase))

    def _on_startup_timeout(self, phase: Phase) -> None:
        status = self._status
        # No timeout stops the services of a node without a lease.
        blocking = not all(map(self._takeover.is_released, status.table.absent_without_lease))
        if status.synchronised and status.is_coordinator and phase > status.table.phase and not blocking:
            self._send(EnterPhase(phase))
