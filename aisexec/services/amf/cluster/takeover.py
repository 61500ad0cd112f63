"""Releases the assignments of lost nodes when the ledger allows it (see aisexec.services.ledger).

A lost node keeps its assignments until it is known to run nothing. Then `ReleaseNode` frees them.
"""

from __future__ import annotations

from collections.abc import Set

from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.messages import ReleaseNode, Send
from aisexec.services.amf.table.records import Phase
from aisexec.services.base import Context
from aisexec.services.ledger.engine import Claim, Ledger
from aisexec.services.ledger.fencing import FencePolicy
from aisexec.services.ledger.messages import Use
from aisexec.totem.types import LOG_NOTICE


class Takeover:
    """AMF's questions to the ledger, and the nodes whose release AMF waits for."""

    def __init__(self, context: Context, status: NodeStatus, send: Send, ledger: Ledger) -> None:
        self._context = context
        self._status = status
        self._send = send
        self.ledger = ledger
        self.lost: set[int] = set()
        """The nodes that may run services according to the table, and are absent or mismatched."""
        self.idle: set[int] = set()
        """The mismatched members that have reported in this ring that they run nothing."""
        self._releasing: set[int] = set()
        self._logged: set[int] = set()
        ledger.set_fence_policy(FencePolicy(self._is_in_maintenance, self._hosts_services, self._workload))

    def claim(self) -> Claim:
        """Return which services this partition may run."""
        claim = self.ledger.claim(Use.SERVICES)
        return Claim.OWN if claim is Claim.EVERYTHING and self._is_peer_unreported else claim

    @property
    def _is_peer_unreported(self) -> bool:
        """True if the other of two nodes has rejoined but has not yet reported what it kept running."""
        table = self._status.table
        peers_keep_services = self.ledger.is_two_node and not self.ledger.may_be_replaced(Use.SERVICES)
        return peers_keep_services and table.phase is Phase.WORKING and bool(table.unreported)

    @property
    def may_be_replaced(self) -> bool:
        """True if other nodes take over this node's services once its lease has expired."""
        if self._status.in_maintenance:
            return False
        # The peer of a mismatched node still sees it in the ring, and takes over without waiting.
        return self.ledger.may_be_replaced(Use.SERVICES) or not self._status.participates

    @property
    def services_survive_daemon(self) -> bool:
        """True if this node's services may run without a daemon, as no node takes over within the lease."""
        return self.ledger.has_provider or self.ledger.is_only_node or self._status.in_maintenance

    def on_new_ring(self, lost: Set[int]) -> None:
        """Start waiting for the `lost` nodes, which no longer take part in AMF but may still run services."""
        self.lost, self.idle, self._releasing = set(lost), set(), set()
        self._logged &= self.lost
        self.update_ledger()

    def update_ledger(self) -> None:
        """Tell the ledger which nodes AMF waits for, so that it fences them."""
        table = self._status.table
        self.ledger.add_names({node.nodeid: node.name for node in table.cluster.nodes})
        if self.ledger.has_provider:
            self.lost |= {nodeid for nodeid in table.absent_without_lease if not self.is_released(nodeid)}
        if table.cluster.units:
            self.ledger.await_nodes(Use.SERVICES, self.lost)
        self.ledger.update_fencing()

    def is_released(self, nodeid: int) -> bool:
        """Return True if a node that does not participate is known to run no services."""
        if nodeid in self._context.members:
            return nodeid in self.idle or nodeid not in self._context.aisexec_members
        # The table also knows of maintenance on nodes of release 1.3.4, which have no ledger.
        if self._status.table.runs_without_lease(nodeid) and not self.ledger.has_ledger(nodeid):
            return self.ledger.has_left(nodeid, Use.SERVICES)
        return self.ledger.is_released(nodeid, Use.SERVICES)

    def release(self) -> None:
        """Send `ReleaseNode` for each lost node that is known to run nothing."""
        status, table = self._status, self._status.table
        # A coordinator of release 1.3.4 does not hear of the proofs that the ledger has.
        deciders = table.present & self.ledger.members if self.ledger.has_provider else table.present
        if status.synchronised and table.may_assign and status.nodeid == min(deciders, default=None):
            for nodeid in sorted(filter(self.is_released, self.lost - self._releasing)):
                self._releasing.add(nodeid)
                self._send(ReleaseNode(status.ring_seq, nodeid))

    def on_reload(self) -> None:
        """Allow the releases in flight to be repeated, because all nodes drop them for their old digest."""
        self._releasing.clear()

    def on_released(self, nodeid: int) -> None:
        """Stop waiting for a node whose `ReleaseNode` has been delivered."""
        self.lost.discard(nodeid)
        self.update_ledger()

    def log_lost_nodes(self) -> None:
        """Log, once for each loss, what the failover waits for."""
        if self.ledger.term is None:
            return
        table = self._status.table
        for nodeid in sorted(self.lost - self._logged):
            if nodeid in table.mismatched:
                outlook = "fail over when it has stopped them (its amf.conf differs)"
            elif table.is_in_maintenance(nodeid):
                outlook = "do not fail over, because it is in maintenance"
            else:
                outlook = f"are waiting for {self.ledger.describe_wait(nodeid, Use.SERVICES)}"
            if not self.is_released(nodeid):
                self._context.log(
                    LOG_NOTICE, f"{self.ledger.name_of(nodeid)} was lost: its services {outlook}"
                )
        self._logged = set(self.lost)

    def _is_in_maintenance(self, nodeid: int) -> bool:
        return self._status.table.is_in_maintenance(nodeid)

    def _hosts_services(self, nodeid: int) -> bool:
        return nodeid in self._status.table.nodes or nodeid in self.lost

    def _workload(self, nodeid: int) -> int:
        table = self._status.table
        units = (table.unit_assignments[unit.number] for unit in table.cluster.units if unit.nodeid == nodeid)
        return sum(one.may_be_active for assignments in units for one in assignments.values())
