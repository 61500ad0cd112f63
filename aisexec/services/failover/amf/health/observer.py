"""Collects what this node knows into a `View`, and applies the health model to it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Set
from dataclasses import replace
from functools import cache
from typing import Final

from aisexec.config.types.cluster import Cluster, Group, Instance, Kind
from aisexec.config.types.options import DEFAULT_PORT
from aisexec.services.base.service import Context
from aisexec.services.configuration.definitions.warning import WARNING_KEY
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.disk.engine import DiskMonitor
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.voters import are_enough_disks
from aisexec.services.failover.amf.cluster.exit.last_vote import are_shutdowns_announced
from aisexec.services.failover.amf.cluster.restarts import restart_warnings
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.health.agent_attributes import AgentAttributes
from aisexec.services.failover.amf.health.following import unknown_lags
from aisexec.services.failover.amf.health.ignored_rules import ignored_rules
from aisexec.services.failover.amf.health.nodes import node_health
from aisexec.services.failover.amf.health.pending import pending_work
from aisexec.services.failover.amf.health.problems import (
    disk_problems,
    notice_problems,
    notice_warnings,
    problems,
    stall_notices,
    stuck_members,
)
from aisexec.services.failover.amf.health.state_times import StateTimes
from aisexec.services.failover.amf.health.view import Absence, Here, View
from aisexec.services.failover.amf.health.waits import removed_in_maintenance
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.trouble import NO_REPORT, failure_of, interruption_of
from aisexec.services.fencing.policy_warning import POLICY_WARNING_KEY
from aisexec.services.history.engine import History
from aisexec.services.ledger.charter import Use
from aisexec.services.notices.engine import Notices
from aisexec.services.notices.stalled_sync import describe_sync_wait, smaller_packets
from aisexec_ipc.state_keys import CATCHING_UP_KEY, DISK_KEY
from aisexec_ipc.status.advice import NO_ADVICE, WAIT, Act, Advice, act
from aisexec_ipc.status.durable import CATCHING_UP, SECOND_DISK
from aisexec_ipc.status.health import (
    ADDRESSES_MAX,
    ClusterHealth,
    DurableHealth,
    Health,
    Release,
    durable_health,
)

WARNING_KEYS: Final = (WARNING_KEY, POLICY_WARNING_KEY)


def _addresses(cluster: Cluster, instance: Instance) -> tuple[str, ...]:
    """Return a service's virtual IPs, which are the same on all its nodes."""
    units = cluster.groups[instance.group].units[:1]
    steps = (step for unit in units for step in cluster.units[unit].components if step.kind is Kind.ADDRESS)
    return tuple(step.address for step in steps if step.instance in ("", instance.label))[:ADDRESSES_MAX]


class Observer:
    """The health of the cluster as this node sees it."""

    def __init__(
        self,
        context: Context,
        status: NodeStatus,
        takeover: Takeover,
        quorum: Quorum,
        durable: Durable | None,
        local: LocalUnits,
        disks: DiskMonitor,
        history: History,
        notices: Notices,
    ) -> None:
        self._context = context
        self._status = status
        self._takeover = takeover
        self._ledger = takeover.ledger
        self._quorum = quorum
        self._durable = durable
        self._local = local
        self._disks = disks
        self._history = history
        self.notices = notices
        self.state_times = StateTimes(context, self.view)
        self.loading_members: Callable[[], Set[int]] = frozenset
        """Returns the members that are about to use the cluster's files. The distribution service sets it."""
        self.is_ring_lost = False
        """True from the start of a membership change until the next configuration."""

    def cluster(self, instances: Iterable[Instance] | None = None) -> ClusterHealth:
        """Return the cluster's health with the given services, by default all.

        The running time grows with the number of units in those services. In a large cluster, callers
        therefore pass a few services at a time.
        """
        view = self.view()
        name = self._context.map.text("totem.cluster_name") or "cluster"
        instances = view.table.cluster.instances if instances is None else tuple(instances)
        attributes = AgentAttributes(view.table)
        notices = self.notices.notices(view.names)
        stalls = tuple(stall_notices(view))
        disks = disk_problems(self._disks.faults, view.names)
        services = tuple(
            replace(
                self.state_times.health(view, instance),
                attributes=attributes.of(instance),
                addresses=_addresses(view.table.cluster, instance),
            )
            for instance in instances
        )
        groups = (view.table.cluster.groups[instance.group] for instance in instances)
        return ClusterHealth(
            name,
            view.names[view.nodeid],
            view.quorate,
            tuple(node_health(view, nodeid) for nodeid in sorted(view.names)),
            services,
            self._durable_health(view),
            (*self._warnings(view), *notice_warnings(notices)),
            (*notice_problems(stalls), *problems(view, self._ledger), *disks, *notice_problems(notices)),
            notices=(*stalls, *notices),
            pending=tuple(pending_work(view, zip(groups, services, strict=True), self.loading_members())),
        )

    def view(self) -> View:
        """Return what this node knows now."""
        context = self._context
        ledger = self._ledger
        status = self._status
        members = {context.nodeid, *context.members}
        # The ledger may wait for a node that has been removed, or that only an earlier daemon had learned of.
        nodes = {*context.options.addresses, *status.table.nodes, *members, *ledger.explain.missed()}
        if context.options.learns_nodes:
            nodes |= {*context.options.learned} - {0}
        names = {nodeid: ledger.fences.name_of(nodeid) for nodeid in nodes}
        names |= {node.nodeid: node.name for node in status.table.cluster.nodes}
        is_synchronised = status.synchronised and not self.is_ring_lost
        # A ring without a term is reported as having no quorum. A new ring has no term until the ledger has
        # decided on one, so count that short period as having a term, to avoid a false report.
        has_term = context.quorate and (ledger.decision.is_deciding or ledger.decision.term is not None)
        is_unfenced_pair = ledger.fences.is_two_node and not ledger.decision.requires_fence
        takes_over_by_time = is_unfenced_pair and ledger.decision.may_be_replaced(Use.SERVICES)
        stall = context.check_stall()
        sync_wait = None if self.is_ring_lost else context.sync_wait
        return View(
            status.table,
            context.nodeid,
            names,
            {nodeid: self._absence(nodeid) for nodeid in sorted(nodes - members)},
            is_single_node=len(nodes) == 1 and not context.options.learns_nodes,
            quorate=has_term or not ledger.has_provider,
            is_synchronised=is_synchronised,
            sync_wait=describe_sync_wait(context, sync_wait) if sync_wait else "",
            keeps_services=ledger.keeps_services,
            stall=stall,
            smaller_packets=smaller_packets(context) if stall else NO_ADVICE,
            participates=status.participates,
            may_run_twice=takes_over_by_time or not ledger.has_provider,
            survives=cache(lambda nodeid: self.may_act_without({nodeid})),
            here=self._here,
            votes=self._quorum.member_votes(),
            fence_tests=cache(ledger.fences.tests.failures),
            is_unfenceable=cache(ledger.fences.tests.is_failing),
            release_of=self.release_of,
            requires_fence=ledger.decision.requires_fence,
            disk_suspects=self._takeover.disks.suspects,
            mounted_twice=self._takeover.disks.mounted_twice,
            disk_release_of=self.disk_release_of,
            strays=status.strays,
            leftovers=status.leftovers,
            waits=status.waits,
            history=self._history,
            wall_time=self._context.wall_time / 1e9,
            down_since=status.down_since,
            bad_disks=frozenset(self._disks.faults),
            disagreeing=frozenset(status.disagreeing),
            stuck=stuck_members(status, ledger),
            is_leader_key_blocked=self.notices.is_leader_key_blocked,
            stopping=status.table.stopping | ({context.nodeid} if status.is_leaving else set()),
            exit_waits={wait.reason: wait.subject for wait in context.exit_status.waits},
            way_out=ledger.explain.way_out,
            unadmitted={
                nodeid: ledger.explain.describe_admission(nodeid).advice
                for nodeid in ledger.explain.unadmitted()
            },
        )

    def _here(self, group: int) -> Here:
        config = self._status.table.ties.units.get((group, self._context.nodeid))
        if config is not None and not self._local.host.has_guard_report:
            return Here(False, f"may be running here ({NO_REPORT})")
        unit = None if config is None else self._local.runners[config.number].unit
        if unit is None or unit.claim is None or unit.claim.standby:
            return Here(False, "is not running here")
        if problem := failure_of(unit) or interruption_of(unit):
            return Here(False, f"does not work here ({problem})")
        if unit.escalation.loop.seconds_left(self._context.now):
            return Here(True, f"still runs here, but has failed repeatedly ({unit.escalation.loop.reason})")
        return Here(True, "still runs here")

    def may_act_without(self, lost: Iterable[int]) -> bool:
        """Return True if the remaining members would have quorum and a term without the `lost` nodes."""
        survivors = frozenset(self._context.members).difference(lost)
        explain = self._ledger.explain
        return bool(survivors) and explain.would_have_term(survivors, self._quorum.forecast(survivors))

    def awaited_disks(self, group: Group, lost: Set[int]) -> Set[int]:
        """Return the nodes whose bad disks would keep a group's next primary from being stored."""
        table = self._status.table
        is_elected_in_store = group.leader_check and self._context.map.text("kv.leader_key")
        if not (table.guards_replicas(group) or is_elected_in_store):
            return set()
        survivors = table.present - lost
        bad = survivors & self._disks.faults.keys()
        return set() if are_enough_disks(self._context, survivors - bad, survivors) else bad

    def would_stop_services(self, leaving: Set[int]) -> bool:
        """Return True if the shutdown of these nodes would first stop the services of the others."""
        table = self._status.table
        staying = frozenset(self._context.members) - leaving
        if not staying or self.may_act_without(leaving) or all(map(table.is_in_maintenance, leaving)):
            return False
        return are_shutdowns_announced(self._context, self._status)

    def release_of(self, nodeid: int) -> Release:
        """Return what a takeover from a node waits for, or would wait for if the node were lost."""
        table = self._status.table
        ledger = self._ledger
        # Only an operator can release a node that is in maintenance. Ask the table before the ledger: if
        # `nodeid` has no quorum provider, it runs no ledger, and only the table records its maintenance.
        if ledger.has_provider and table.is_in_maintenance(nodeid):
            return Release.OPERATOR
        return ledger.explain.release_of(nodeid)

    def disk_release_of(self, group: Group, nodeid: int) -> Release:
        """Return what a takeover of a group's exclusive disk from a node waits for, or TIME without one."""
        needs_proof = self._takeover.disks.needs_proof(group)
        return self._ledger.explain.disk_release_of(nodeid) if needs_proof else Release.TIME

    def lost_since(self, nodeid: int) -> float | None:
        """Return the Unix time when an absent node was last in a ring with this one, if it ever was."""
        context = self._context
        lost_at = self._ledger.fences.absent.get(nodeid).lost_at
        return None if lost_at is None else round(context.wall_time / 1e9 - (context.now - lost_at), 3)

    def _absence(self, nodeid: int) -> Absence:
        fences = self._ledger.fences
        departure = fences.monitor.departures.get(nodeid)
        has_joined = fences.has_joined(nodeid)
        addresses = self._context.options.addresses_of(nodeid).values()
        disks = tuple(group.label for suspect, group in self._takeover.disks.suspected() if suspect == nodeid)
        return self._wait_for(nodeid)._replace(
            departure=departure,
            has_joined=has_joined,
            boot=self._ledger.explain.describe_boot(nodeid),
            is_being_fenced=bool(fences.fencing.progress(nodeid)),
            disks=disks,
            is_removed=self._ledger.explain.is_removed(nodeid),
            later_release=self._later_release(nodeid),
            endpoints=" or ".join(self._endpoints(nodeid)),
            has_other_key=any(address in self._context.machine.other_keys for address in addresses),
        )

    def _endpoints(self, nodeid: int) -> Iterator[str]:
        keys = self._context.map
        if keys.text("totem.transport") in ("iba", "rdma"):
            return
        for link, address in sorted(self._context.options.addresses_of(nodeid).items()):
            port = keys.number(f"totem.interface.{link}.mcastport") or DEFAULT_PORT + link
            yield f"UDP port {port} of {address}"

    def _later_release(self, nodeid: int) -> Release:
        """Return what services wait for again if the members lose their majority while a node is absent."""
        ledger = self._ledger
        table = self._status.table
        release = ledger.explain.release_in_fresh_term(nodeid)
        if nodeid not in self._takeover.disks.hosts:
            return release
        may_fence = ledger.fences.with_device([nodeid]) and not table.is_in_maintenance(nodeid)
        return max(release, Release.FENCE if may_fence else Release.OPERATOR)

    def _wait_for(self, nodeid: int) -> Absence:
        ledger = self._ledger
        since = self.lost_since(nodeid)
        if ledger.decision.term is None:
            return Absence(since, awaited="the new membership" if ledger.has_provider else "")
        is_off = ledger.decision.has_left(nodeid, Use.SERVICES)
        if is_off or self._takeover.is_released(nodeid):
            return Absence(since, is_off)
        release = self.release_of(nodeid)
        if release is Release.OPERATOR:
            return Absence(since, False, "an operator", release, advice=ledger.explain.way_out(nodeid))
        awaited, advice = ledger.explain.describe_wait(nodeid, Use.SERVICES)
        return Absence(since, False, awaited, release, advice=advice)

    def _durable_health(self, view: View) -> DurableHealth:
        durable = self._durable
        keys = self._context.map
        if durable is None:
            return DurableHealth(Health.STOPPED, "Durable state is off, because there is no quorum provider.")
        if view.stall:
            return DurableHealth(Health.FAILED, "Durable state can block while delivery is stalled.")
        if not view.is_synchronised and view.quorate:
            return DurableHealth(Health.UNKNOWN, "The membership is changing.", advice=WAIT)
        awaited, lost = durable.reporter.wait
        disk_error = keys.text(DISK_KEY)
        if durable.is_unavailable and self._context.quorate and not (awaited or lost or disk_error):
            reason = "The members have not yet agreed on durable state."
            return DurableHealth(Health.UNKNOWN, reason, advice=WAIT | Advice.of(act(Act.READ_LOG)))
        is_open = durable.accepts_changes if durable.is_writable else not durable.is_unavailable
        if is_open and durable.awaits_second_disk:
            return DurableHealth(Health.DEGRADED, f"{SECOND_DISK}.", advice=WAIT)
        if is_open and keys.text(CATCHING_UP_KEY) and not disk_error:
            return DurableHealth(Health.DEGRADED, CATCHING_UP, advice=WAIT)
        failing = durable.failing.intersection(self._context.members) - {view.nodeid}
        return durable_health(
            awaited,
            disk_error,
            quorate=self._context.quorate,
            is_open=is_open,
            lost=lost,
            others=[view.names[nodeid] for nodeid in sorted(failing)],
            describe=durable.reporter.describe_wait,
        )

    def _warnings(self, view: View) -> Iterator[str]:
        yield from filter(None, map(self._context.map.text, WARNING_KEYS))
        if path_warning := self._context.options.path_warning:
            yield path_warning
        table = view.table
        ledger = self._ledger
        if view.is_synchronised:
            in_maintenance = table.is_in_maintenance(view.nodeid)
            yield from removed_in_maintenance(view)
            yield from restart_warnings(self._local, self._takeover, in_maintenance=in_maintenance)
        if view.is_synchronised and view.votes.without_device:
            yield f"The quorum device does not vote for {view.named(view.votes.without_device)}."
        if not (view.quorate and view.is_synchronised and table.cluster.units):
            return
        hosts = (
            nodeid
            for nodeid in table.nodes
            if nodeid in table.present and not table.runs_without_lease(nodeid)
        )
        survivable = filter(view.survives, hosts)
        manual = [nodeid for nodeid in survivable if ledger.explain.release_of(nodeid) is Release.OPERATOR]
        if manual and len(table.present) > 1:
            yield (
                f"If {' or '.join(view.names[host] for host in manual)} crashes, its services fail over only"
                " after `aisctl node confirm-off`. Configure fencing to make that automatic."
            )
        yield from unknown_lags(table)
        yield from ignored_rules(table, table.cluster.groups)
