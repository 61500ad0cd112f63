"""The messages by which quorum and timers take effect: `Go`, `EnterPhase` and `ReleaseNode`.

Only a delivered message is allowed to change the table, so the coordinator turns what it observes locally
into messages. Every node handles these messages. Every node also runs the timers, in case it becomes the
coordinator.
"""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.messages import EnterPhase, Go, ReleaseNode, ReleaseUnit, Send
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.ledger.decision import Claim


class Coordinator:
    """Sends `Go` and `EnterPhase` while this node is the coordinator, and reacts to them on every node."""

    def __init__(
        self,
        context: Context,
        status: NodeStatus,
        send: Send,
        sync: TableSync,
        takeover: Takeover,
        handshake: Handshake,
    ) -> None:
        self._context = context
        self._status = status
        self._send = send
        self._sync = sync
        self._takeover = takeover
        self._ledger = takeover.ledger
        self._handshake = handshake
        self._startup_timer: Alarm | None = None
        self._due_phase: Phase | None = None
        """The next phase, if the startup timeout has expired but `EnterPhase` is still waiting for nodes."""
        self._announced: Claim | None = None
        """The claim in this node's last `Go`, which may not have been delivered yet."""

    def on_new_table(self) -> None:
        """Allow `Go` to be repeated, in a new ring or after a reload."""
        self._announced = None

    def update(self) -> None:
        """On the coordinator, send `Go` and `EnterPhase` when they are due."""
        status = self._status
        claim = self._takeover.claim
        if not (status.synchronised and status.is_coordinator) or self._ledger.decision.is_deciding:
            return
        # Under `Claim.OWN`, this partition may run only the services that its members hold. The scheduler
        # must know all of those before `Go`, or it would move them. Each member lists them in `Keep` before
        # it sends its hello, so `Go` waits for all hellos.
        needs_reports = claim is Claim.OWN and status.all_report and bool(status.table.cluster.units)
        is_early = self._handshake.is_waiting or (needs_reports and not self._handshake.has_all_hellos)
        if claim is not self._announced and not (claim and is_early):
            self._announced = claim
            self._send(Go(status.ring_seq, claim))
        self._enter_due_phase()

    def on_go(self, sender: int, message: Go) -> None:
        """React to the coordinator's announcement of what this partition may run."""
        status = self._status
        table = status.table
        if message.ring != status.ring_seq or sender != table.coordinator:
            return
        if table.may_assign and self._ledger.has_provider:
            self._sync.quorate_ring = self._context.newest_quorum.of(status.ring_seq)
        self.restart_startup_timer()

    def on_release_node(self, message: ReleaseNode) -> float | None:
        """Stop waiting for a lost node. Return the time when it was lost, if that is known."""
        table = self._status.table
        nodeid = message.nodeid
        if message.ring != self._status.ring_seq or nodeid in table.present:
            return None
        self._takeover.lost.discard(nodeid)
        self.restart_startup_timer()
        return self._ledger.fences.absent.get(nodeid).lost_at

    def on_release_unit(self, message: ReleaseUnit) -> float | None:
        """Return the time when the released unit's node was lost, if that is known."""
        table = self._status.table
        unit = table.cluster.units[message.unit]
        if message.ring != self._status.ring_seq or unit.nodeid in table.present:
            return None
        return self._ledger.fences.absent.get(unit.nodeid).lost_at

    def restart_startup_timer(self) -> None:
        """Set the timeout after which the startup advances even though nodes or units are missing."""
        table = self._status.table
        self._due_phase = None
        if self._startup_timer is not None:
            self._startup_timer.cancel()
            self._startup_timer = None
        if table.may_assign and table.phase is not Phase.WORKING and table.cluster.units:
            phase = Phase(table.phase + 1)
            timeout = table.cluster.startup
            self._startup_timer = self._context.call_later(timeout, lambda: self._on_startup_timeout(phase))

    def _on_startup_timeout(self, phase: Phase) -> None:
        self._due_phase = phase
        self.update()

    def _enter_due_phase(self) -> None:
        """Send `EnterPhase` if the startup timeout has expired and it is safe to advance.

        It is not safe while some node might be running services that the table does not show.
        """
        table = self._status.table
        phase = self._due_phase
        if phase is None or phase <= table.phase:
            return
        # Even after the timeout, wait until every member has reported what it runs. Also wait until the
        # absent nodes that ran without a lease (in maintenance) are released, because their services do not
        # stop by themselves.
        if table.phase is Phase.GATHERING and (table.unreported or self._handshake.is_waiting):
            return
        if all(map(self._takeover.is_released, table.absent_without_lease)):
            self._due_phase = None
            self._send(EnterPhase(phase))
