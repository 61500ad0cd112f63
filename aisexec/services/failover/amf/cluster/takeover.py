"""Releases the assignments of lost nodes when the ledger allows it (see aisexec.services.ledger).

A lost node keeps its assignments until it is known to run nothing. Then `ReleaseNode` frees them. If some of
its services take long to stop, `ReleaseUnit` frees the faster ones earlier.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from aisexec.services.failover.amf.cluster.reverted import RevertedNodes
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.stop_times import StopTimes
from aisexec.services.failover.amf.messages import ReleaseNode, ReleaseUnit, Send
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.fencing.fencer import FencePolicy
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.messages import Claim, Use
from aisexec.totem.types import LOG_NOTICE


class Takeover:
    """AMF's questions to the ledger, and the nodes whose release AMF waits for."""

    def __init__(
        self, local: LocalUnits, status: NodeStatus, send: Send, ledger: Ledger, on_change: Callable[[], None]
    ) -> None:
        host = local.host
        self._local, self._context = local, host.context
        self._status = status
        self._send = send
        self.ledger = ledger
        self.lost: set[int] = set()
        """The nodes that may run services according to the table, and are absent or mismatched."""
        self.idle: set[int] = set()
        """The mismatched members that have reported in this ring that they run nothing."""
        self._releasing: set[int] = set()
        self._logged: set[int] = set()
        self._releasing_units: set[int] = set()
        self.reverted = RevertedNodes(host.context, status, ledger, on_change)
        self.stop_times = StopTimes(host, status, self._announce_stop_time)
        self._stages = 0.0, 0.0
        """The longest `StopTimes.stages` of all versions of amf.conf under which something may run here."""
        self._awaits_outdated = False
        """True while this node's record has to allow for components of an earlier amf.conf."""
        facts = self._is_in_maintenance, self._hosts_services, self._workload, self.stop_times.of_node
        ledger.set_fence_policy(FencePolicy(*facts, lambda: status.awaited, lambda: local.runs_nothing))

    @property
    def _runs_only_configured(self) -> bool:
        return self._local.runs_only(lambda unit: not unit.runs_outdated)

    def _announce_stop_time(self) -> None:
        """Announce this node's stop times, which have to hold for everything that runs here.

        While anything of an earlier amf.conf runs, the stored time is not lowered and no new digest is given.
        """
        here = self._status.nodeid
        stages, digest = self.stop_times.stages(here), self.stop_times.digest(here)
        self._awaits_outdated = not self._runs_only_configured
        if self._awaits_outdated:
            old_seconds, old_digest = self.ledger.recorded_stop(here)
            self._stages = max(stages[0], self._stages[0]), max(stages[1], self._stages[1])
            self.ledger.set_stop_time(max(sum(self._stages), old_seconds), digest * (digest == old_digest))
        else:
            self._stages = stages
            self.ledger.set_stop_time(sum(stages), digest)

    def on_local_change(self) -> None:
        """Announce the times of the current amf.conf once the last outdated component has stopped."""
        if self._awaits_outdated and self.stop_times.is_read and self._runs_only_configured:
            self._announce_stop_time()

    def claim(self) -> Claim:
        """Return which services this partition may run."""
        claim = self.reverted.limit(self.ledger.claim(Use.SERVICES))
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
        table = self._status.table
        if not table.all_have_ledger:
            table.leftovers.clear()
        if not self.ledger.has_provider:  # lost nodes are released at once
            table.leftovers &= table.present
        self.lost = {*lost, *(table.leftovers - table.present)}
        self.idle, self._releasing = set(), set()
        self._releasing_units.clear()
        self._logged &= self.lost
        self.stop_times.on_new_ring()
        self.reverted.on_new_ring(self.lost)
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
        if self.reverted.may_run_services(nodeid):
            return False
        if nodeid in self._context.members:
            return nodeid in self.idle or nodeid not in self._context.aisexec_members
        # The table also knows of maintenance on nodes without a quorum provider, which have no ledger.
        if self._status.table.runs_without_lease(nodeid) and not self.ledger.has_ledger(nodeid):
            return self.ledger.has_left(nodeid, Use.SERVICES)
        return self.ledger.is_released(nodeid, Use.SERVICES)

    def release(self) -> None:
        """Send `ReleaseNode` for each lost node that is known to run nothing."""
        status, table = self._status, self._status.table
        # A coordinator without a quorum provider does not hear of the proofs that the ledger has.
        deciders = table.present & self.ledger.members if self.ledger.has_provider else table.present
        if status.synchronised and table.may_assign and status.nodeid == min(deciders, default=None):
            for nodeid in sorted(filter(self.is_released, self.lost - self._releasing)):
                self._releasing.add(nodeid)
                self._send(ReleaseNode(status.ring_seq, nodeid))
            if table.present <= self.ledger.members:
                self._release_units()

    def confirm_stopped(self, nodeid: int) -> None:
        """Accept an operator's word that a member which has returned as corosync runs no services."""
        self._send(ReleaseNode(self._status.ring_seq, nodeid))

    def _release_units(self) -> None:
        table = self._status.table
        nodes = {one for one in self.lost - self._releasing if not table.runs_without_lease(one)}
        # The times in this node's amf.conf say nothing about a node that has run other definitions.
        nodes = {one for one in nodes if self.ledger.recorded_stop(one)[1] == self.stop_times.digest(one)}
        for unit in table.cluster.units if nodes else ():
            is_awaited = unit.nodeid in nodes and unit.number not in self._releasing_units
            if not (is_awaited and table.unit_assignments[unit.number]):
                continue
            seconds = self.stop_times.of_unit(unit)
            if seconds is not None and self.ledger.has_stopped(unit.nodeid, seconds):
                self._releasing_units.add(unit.number)
                self._send(ReleaseUnit(self._status.ring_seq, unit.number))

    def on_reload(self) -> None:
        """Allow the releases in flight to be repeated, because all nodes drop them for their old digest."""
        self._releasing.clear()
        self._releasing_units.clear()
        self.stop_times.on_reload()

    def on_released(self, nodeid: int) -> None:
        """Stop waiting for a node whose `ReleaseNode` has been delivered."""
        self.lost.discard(nodeid)
        self.reverted.on_released(nodeid)
        self.update_ledger()

    def log_lost_nodes(self) -> None:
        """Log, once for each loss, what the failover waits for."""
        if self.ledger.term is None:
            return
        table = self._status.table
        for nodeid in sorted(self.lost - self._logged):
            if nodeid in table.mismatched:
                outlook = "fail over when it has stopped them (its amf.conf differs)"
            elif self.reverted.may_run_services(nodeid):
                outlook = f"are waiting for {self.reverted.describe_wait(nodeid)}"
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
