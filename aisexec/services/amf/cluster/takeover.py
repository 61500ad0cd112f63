"""Decides when the services of a lost node may start elsewhere, by the rules of aisexec.services.lost_nodes.

A lost node keeps its assignments until it is known to run nothing: its lease has expired, it has been fenced,
or an operator has declared it gone. Then `ReleaseNode` frees them.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.amf.cluster.fencing import Fencing
from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.drivers.environment import Host
from aisexec.services.amf.messages import ReleaseNode, Send
from aisexec.services.amf.table.records import Phase
from aisexec.services.lost_nodes import Claim, LostNodes
from aisexec.services.options import ExecutiveOptions
from aisexec.totem.types import LOG_NOTICE


class Takeover:
    """Tracks lost nodes, fences them and releases their assignments.

    Calls `on_claim_changed` when the result of `claim` may have changed.
    """

    def __init__(
        self, host: Host, status: NodeStatus, send: Send, on_claim_changed: Callable[[], None]
    ) -> None:
        self._context = host.context
        self._status = status
        self._send = send
        self._on_claim_changed = on_claim_changed
        self.lost = LostNodes(host.context, self._on_lease_expired, on_claim_changed)
        self.fencing = Fencing(host, status, self.on_node_off)
        self._unleased: set[int] = set()
        """The lost nodes without a lease that a reload has removed from the table."""

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Apply new options. This must be called before the table is migrated to the new amf.conf."""
        self.lost.reconfigured(old, new)
        staying = {node.nodeid for node in new.amf.nodes}
        self._unleased = set(filter(self._runs_without_lease, self.lost.since)) - staying
        if self._status.table.may_assign:
            self.lost.begin_leases()  # the new options may make an expired lease sufficient

    def claim(self) -> Claim:
        """Return which services this partition may run."""
        claim = self.lost.claim(takes_over=self._two_node_takeover)
        return Claim.OWN if claim is Claim.EVERYTHING and self._is_peer_unreported else claim

    @property
    def _is_peer_unreported(self) -> bool:
        """True if the other of two nodes has rejoined but has not yet reported what it kept running."""
        table, lost = self._status.table, self.lost
        peers_keep_services = lost.provided and lost.two_node and not self._two_node_takeover
        return peers_keep_services and table.phase is Phase.WORKING and bool(table.unreported)

    @property
    def may_be_replaced(self) -> bool:
        """True if other nodes take over this node's services once its lease has expired."""
        # The peer of a mismatched node still sees it in the ring, and takes over without waiting.
        takes_over = self._two_node_takeover or not self._status.participates
        return not self._status.in_maintenance and self.lost.may_be_replaced(takes_over=takes_over)

    @property
    def services_survive_daemon(self) -> bool:
        """True if this node's services may run without a daemon, as no node takes over within the lease."""
        return self.lost.provided or self.lost.is_only_node or self._status.in_maintenance

    @property
    def _two_node_takeover(self) -> bool:
        return self._context.map.text("amf.two_node_takeover") == "yes"

    def _runs_without_lease(self, nodeid: int) -> bool:
        return nodeid in self._unleased or self._status.table.runs_without_lease(nodeid)

    def await_leases(self) -> None:
        """Start waiting for the leases of lost nodes to expire, and log what each failover waits for."""
        table = self._status.table
        self._unleased &= self.lost.since.keys()
        for nodeid, seconds in self.lost.begin_leases().items():
            name = self._name(nodeid)
            until_gone = f"until it rejoins or you run `aisexec-amf gone {name}`"
            outlook = f"fail over in {seconds:.1f} s, when its lease expires"
            if nodeid in table.mismatched:
                outlook = "fail over when it has stopped them (its amf.conf differs)"
            elif table.is_in_maintenance(nodeid):
                outlook = "do not fail over, because it is in maintenance"
            elif self._runs_without_lease(nodeid):
                outlook = f"may still run without a lease (maintenance), and do not fail over {until_gone}"
            elif self.lost.is_awaited(nodeid):
                outlook = f"keep running while its daemon restarts, for at most {seconds:.1f} s"
            elif self.fencing.config.is_required:
                outlook = "fail over when it has been fenced"
            elif table.retained is not None:
                outlook = f"do not fail over {until_gone}"
            self._context.log(LOG_NOTICE, f"{name} was lost: its services {outlook}")

    def _on_lease_expired(self, nodeid: int) -> None:
        needs_proof = self.fencing.config.is_required or self._status.table.retained is not None
        if not (needs_proof or self._runs_without_lease(nodeid)) and self._status.is_coordinator:
            self._release(nodeid)

    def on_node_off(self, nodeid: int) -> None:
        """Release a node that has been fenced or that an operator has declared gone."""
        if nodeid not in self.lost.gone:
            self.lost.off(nodeid)  # notifies all services, which calls this method again
            return
        self._release(nodeid)
        self._on_claim_changed()

    def release_gone(self) -> None:
        """On the coordinator, release the nodes that were found to be off while no release could be sent."""
        for nodeid in self.lost.gone & self.lost.since.keys() if self._status.is_coordinator else ():
            self._release(nodeid)

    def _release(self, nodeid: int) -> None:
        if self._status.synchronised and self._status.table.may_assign:
            self._send(ReleaseNode(self._status.ring_seq, nodeid))

    def update_fencing(self) -> None:
        """Fence the lost nodes if this node is the coordinator of a quorate ring. Otherwise stop fencing."""
        status = self._status
        is_able = status.synchronised and status.is_guard_ready and not status.is_leaving
        missing = self.lost.missing if is_able and status.is_coordinator and self._context.quorate else ()
        targets = sorted(nodeid for nodeid in missing if not status.table.is_in_maintenance(nodeid))
        self.fencing.set_targets({nodeid: self._name(nodeid) for nodeid in targets}, self._fence_delay)

    def _fence_delay(self, nodeid: int) -> float:
        """Decide a two-node fence race: the node with fewer active services waits, or else the higher id."""
        if not self.lost.two_node or self._priority(self._status.nodeid) > self._priority(nodeid):
            return 0.0
        return self.fencing.config.delay

    def _priority(self, nodeid: int) -> tuple[int, int]:
        table = self._status.table
        units = (table.unit_assignments[unit.number] for unit in table.cluster.units if unit.nodeid == nodeid)
        return sum(one.may_be_active for assignments in units for one in assignments.values()), -nodeid

    def _name(self, nodeid: int) -> str:
        names = (node.name for node in self._status.table.cluster.nodes if node.nodeid == nodeid)
        return next(names, str(nodeid))
