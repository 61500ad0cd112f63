"""Tells the ledger what AMF knows, and releases the assignments of lost nodes when the ledger allows it.

A lost node keeps its assignments until it is known to run nothing. Then `ReleaseNode` frees them. Services
that stop quickly need not wait for the node's slower ones: `ReleaseUnit` frees their assignments earlier, and
`Keep` allows this partition to run them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Set
from math import ceil, inf

from aisexec.config.types.cluster import Component, Group, Unit
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.disks import ExclusiveDisks
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.stop_times import StopTimes
from aisexec.services.failover.amf.messages import Keep, ReleaseNode, ReleaseUnit, Send, Wait, WaitReason
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.ledger import facts
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE


class Takeover:
    """AMF's interface to the ledger. Calls `on_change` when the engine has to re-evaluate the state."""

    def __init__(
        self, local: LocalUnits, status: NodeStatus, send: Send, ledger: Ledger, on_change: Callable[[], None]
    ) -> None:
        self._local = local
        self._context = local.host.context
        self._status = status
        self._send = send
        self._on_change = on_change
        self.ledger = ledger
        self.lost: set[int] = set()
        """The nodes that may run services according to the table, and are absent or mismatched."""
        self.idle: set[int] = set()
        """The mismatched members that have reported in this ring that they run nothing."""
        self.stop_times = StopTimes(local, status, ledger.explain.stop_digest, self._on_stop_times_read)
        self.disks = ExclusiveDisks(status, send, local, ledger)
        local.neighbours.disk_wait = self._disk_wait
        self.wants_unleased = self.has_failed_stop = False
        self._reset_time = 0.0
        self._without_ledger: set[int] = set()
        """The nodes that had no quorum provider when they were last members.

        They have no ledger, so only the table records whether they are in maintenance.
        """
        self._releasing: set[int] = set()
        self._logged: set[int] = set()
        self._stop_time = 0.0
        """This node's announced stop time (`StopTimes.of_own_node`).

        A reload does not lower it while components of the old amf.conf might still run here.
        """
        self._digest = 0
        """The announced checksum of its units' times (`StopTimes.digest`), or 0 for none."""
        self._awaits_leftovers = False
        """True while this node's stop times have to allow for components of an earlier amf.conf."""
        self._workload: Counter[int] = Counter()
        self._planned_for: object = None
        self._early: list[tuple[float, Group]] = []
        """Pairs of a start time and a group that can start before the absent nodes are released.

        The list is sorted with the latest time first.
        """
        self._timer: Alarm | None = None

    # What the ledger needs to know.

    def update_ledger(self, *, may_run_unleased: bool) -> None:
        """Pass the ledger everything that it needs to know about AMF, as one `facts.Services` value."""
        table = self._status.table
        if self._awaits_leftovers and self.stop_times.is_read and self._local.runs_as_configured:
            self._read_own_stop_times()
        hosts = frozenset(table.nodes.keys() | self.lost | table.leftover_nodes)
        # Outside a term no proof counts, and the next term must not fence a node for which it has one.
        suspected = self.disks.suspected_nodes if self.ledger.decision.term else ()
        services = facts.Services(
            {node.nodeid: node.name for node in table.cluster.nodes},
            hosts,
            frozenset(table.maintenance),
            self._workload,
            {nodeid: self.stop_times.of_node(nodeid) for nodeid in hosts},
            facts.StopTimes(ceil(1000 * self._stop_time), self._digest, ceil(1000 * self._reset_time)),
            self.wants_unleased,
            may_run_unleased,
            self.has_failed_stop,
            frozenset(suspected),
            frozenset(nodeid for nodeid in table.unleased if not table.is_in_maintenance(nodeid)),
            bool(table.cluster.units) and self._status.participates,
        )
        self.ledger.set_services(services)

    def count_workload(self) -> None:
        """Count each node's active services.

        The count helps to decide which node wins a two-node fence race.
        """
        table = self._status.table
        self._workload = Counter()
        for unit in table.cluster.units:
            for assignment in table.unit_assignments[unit.number].values():
                if assignment.may_be_active:
                    self._workload[unit.nodeid] += 1
        self._on_change()

    def set_reset_time(self, seconds: float) -> None:
        """Announce how soon the watchdog resets this node if services still run after the lease has expired.

        A value of 0 means that no watchdog resets the node.
        """
        self._reset_time = seconds
        self._on_change()

    @property
    def has_watchdog(self) -> bool:
        """True if other nodes may count on this node's watchdog instead of a fence."""
        return self._reset_time > 0

    def _on_stop_times_read(self) -> None:
        self._read_own_stop_times()
        self._on_change()

    def _read_own_stop_times(self) -> None:
        """Compute this node's stop times, which must cover everything that runs here.

        While a component of an earlier amf.conf still runs, the times are not lowered. If a reload has also
        changed the stop times of individual units, their checksum (`StopTimes.digest`) is announced as 0
        during that period. The 0 tells the other nodes to rely only on this node's total time.
        """
        here = self._status.nodeid
        stop_time = self.stop_times.of_own_node()
        digest = self.stop_times.digest(here)
        self._awaits_leftovers = not self._local.runs_as_configured
        if self._awaits_leftovers:
            stop_time = max(stop_time, self._stop_time)
            if digest != self._digest:
                digest = 0
        self._stop_time = stop_time
        self._digest = digest

    # What the ledger has decided.

    @property
    def claim(self) -> Claim:
        """Which services this partition may run."""
        return self.ledger.decision.claim(Use.SERVICES)

    @property
    def may_be_replaced(self) -> bool:
        """True if other nodes take over this node's services once its lease has expired."""
        if self._status.in_maintenance:
            return False
        # A mismatched node can always be replaced, even with `two_node`. It is still in the ring, so its peer
        # takes over without waiting for proof that it is off.
        return self.ledger.decision.may_be_replaced(Use.SERVICES) or not self._status.participates

    @property
    def services_survive_daemon(self) -> bool:
        """True if this node's services can keep running while its daemon is down.

        They cannot if the other nodes would take over at once, as they do without a quorum provider.
        """
        is_kept = not self.ledger.decision.may_be_replaced(Use.SERVICES)
        return self.ledger.has_provider or is_kept or self._status.in_maintenance

    def is_released(self, nodeid: int) -> bool:
        """Return True if a node that does not participate is known to run no services."""
        if nodeid in self._context.members:
            return nodeid in self.idle or nodeid not in self._context.aisexec_members
        if self._needs_proof_by_table(nodeid):
            return self.ledger.decision.has_left(nodeid, Use.SERVICES)
        return self.ledger.decision.is_released(nodeid, Use.SERVICES)

    def _needs_proof_by_table(self, nodeid: int) -> bool:
        has_no_ledger = nodeid in self._without_ledger or not self.ledger.has_provider
        return has_no_ledger and self._status.table.runs_without_lease(nodeid)

    def _disk_wait(self, unit: Unit, step: Component) -> Wait | None:
        wait = self.disks.wait_for(unit, step)
        return None if wait is None else Wait(WaitReason.DISK, wait.nodeid, wait.service, wait.reason)

    # Lost nodes.

    def on_new_ring(self, lost: Set[int]) -> None:
        """Start waiting for the `lost` nodes, which no longer take part in AMF but may still run services."""
        table = self._status.table
        self._without_ledger = (self._without_ledger | table.present) - self.ledger.members
        self.lost = {*lost, *(table.leftover_nodes - table.present)}
        self.idle = set()
        self._releasing = set()
        self._planned_for = None
        self._logged &= self.lost
        self.stop_times.on_new_ring()
        self.count_workload()

    def on_reload(self) -> None:
        """Allow `ReleaseNode` and the other release messages to be sent again.

        Those in flight carry the digest of the old amf.conf, so all nodes will drop them.
        """
        self._releasing = set()
        self._planned_for = None
        self.stop_times.on_reload()

    def release(self) -> None:
        """Send `ReleaseNode` for each lost node that is known to run nothing."""
        status = self._status
        table = status.table
        if not (status.synchronised and table.may_assign):
            return
        if self.ledger.has_provider:
            self.lost |= {nodeid for nodeid in table.absent_without_lease if not self.is_released(nodeid)}
        self._log_lost_nodes()
        # The releases are sent by the member with the lowest id among those that have a ledger. That is not
        # always the coordinator: a coordinator without a quorum provider has no ledger, and would not learn
        # that a node was fenced or confirmed off.
        deciders = table.present & self.ledger.members if self.ledger.has_provider else table.present
        if status.nodeid != min(deciders, default=None):
            return
        for nodeid in sorted(filter(self.is_released, self.lost - self._releasing)):
            self._releasing.add(nodeid)
            self._send(ReleaseNode(status.ring_seq, nodeid))
        if status.all_report and self.claim is Claim.OWN:
            self._release_early()

    def _release_early(self) -> None:
        """Release each service as soon as it has stopped on all absent nodes (the ledger's rule START)."""
        context = self._context
        status = self._status
        table = status.table
        if self._planned_for != self.ledger.decision:
            self._early = self._plan_early_releases()
            self._planned_for = self.ledger.decision
        groups = []
        while self._early and self._early[-1][0] <= context.now:
            groups.append(self._early.pop()[1])
        instances = {number for group in groups for number in group.instances} - (table.retained or set())
        if instances:
            self._send(Keep(status.ring_seq, tuple(sorted(instances))))
        for unit in (table.cluster.units[number] for group in groups for number in group.units):
            is_absent = unit.nodeid in self.lost - self._releasing and unit.nodeid not in context.members
            is_leased = not table.runs_without_lease(unit.nodeid)
            if is_absent and is_leased and table.unit_assignments[unit.number]:
                self._send(ReleaseUnit(status.ring_seq, unit.number))
        if self._timer is not None:
            self._timer.cancel()
        if self._early:
            self._timer = context.call_later(self._early[-1][0] - context.now + 1e-6, self._on_change)

    def _plan_early_releases(self) -> list[tuple[float, Group]]:
        decision = self.ledger.decision
        table = self._status.table
        digests = {nodeid: self.stop_times.digest(nodeid) for nodeid in decision.awaited(Use.SERVICES)}

        def stopped_at(group: Group, nodeid: int) -> float:
            unit = table.ties.units.get((group.number, nodeid))
            seconds = 0.0 if unit is None else self.stop_times.of_unit(unit)
            return decision.stopped_at(nodeid, inf if seconds is None else seconds, digests[nodeid])

        clear_at = max(decision.absences[nodeid].ends_at(Use.SERVICES) for nodeid in digests)
        early = []
        for group in table.cluster.groups:
            may_start_at = max(stopped_at(group, nodeid) for nodeid in digests)
            if may_start_at < clear_at:
                early.append((may_start_at, group))
        return sorted(early, key=lambda entry: -entry[0])

    def _log_lost_nodes(self) -> None:
        """Log, once for each loss, what the failover waits for."""
        table = self._status.table
        ledger = self.ledger
        if ledger.decision.term is None:
            return
        for nodeid in sorted(self.lost - self._logged):
            if nodeid in table.mismatched:
                outlook = "fail over when it has stopped them (its amf.conf differs)"
            elif table.is_in_maintenance(nodeid):
                outlook = "do not fail over, because it is in maintenance"
            else:
                outlook = f"are waiting for {ledger.explain.describe_wait(nodeid, Use.SERVICES)}"
            if not self.is_released(nodeid):
                name = ledger.fences.name_of(nodeid)
                self._context.log(LOG_NOTICE, f"{name} was lost: its services {outlook}")
        self._logged = set(self.lost)
