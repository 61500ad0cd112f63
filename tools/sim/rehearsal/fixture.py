"""The user's cluster in the simulator: its machines, links and switches, and which services are reachable."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import Enum
from typing import Final, cast

from aisexec.config.types.cluster import Cluster, Group, Kind, Unit
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.fencing.fence_agents import UNFENCING
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.core import State
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.health import Release
from aisexec_tools.sim.cluster.history import Delivered, Notified, Record
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.plans.plan import NetworkProfile
from aisexec_tools.sim.rehearsal.model import BOARDS, ClusterModel
from aisexec_tools.sim.rehearsal.qnetd import Qnetd
from aisexec_tools.sim.rehearsal.software import Behaviour, RehearsedSoftware
from aisexec_tools.sim.rehearsal.timeline import Timeline

LATENCY: Final = 0.001
"""The network latency in seconds. It is high because an idle ring would otherwise pass many more tokens."""
WATCHDOG_INTERVAL: Final = 1.0
"""Seconds between two checks of the simulated watchdogs."""
BOOT_TIME: Final = 30.0
"""Seconds from a watchdog reset to the start of the executive."""


class Cause(Enum):
    """The reason why a service stays unavailable."""

    NODES = "no node is left"
    NETWORK = "the nodes cannot reach each other, and no client can reach them"
    QUORUM = "the remaining nodes have no quorum"
    PEER = "the other node cannot know whether it is powered off"
    PROOF = "the other nodes may take over only when they know that it is powered off"
    DISK = "without a fence or a watchdog, only an operator can take its disk from the lost node"
    FENCE = "it cannot be fenced"
    PLACEMENT = "it is not allowed to run on the remaining nodes"
    PROGRAM = "its program does not run"


class RehearsedCluster(Network):
    """A rehearsed cluster, with methods that inject failures into it."""

    def __init__(
        self,
        subject: ClusterModel,
        seed: int,
        *,
        watchdog: float,
        behaviour: Mapping[str, Behaviour] = {},
        traced: bool = False,
    ) -> None:
        """Nodes reset after `watchdog` seconds without a ring. `behaviour` sets the behaviour by service
        name.
        """
        self.subject = subject
        options = next(iter(subject.options.values()))
        profile = NetworkProfile(latency=LATENCY)
        super().__init__(tuple(subject.options), seed, subject.settings, profile, options, traced=traced)
        self.record = self._note
        self._watchdog = watchdog
        self._conduct = {group.label: Behaviour() for group in self.cluster.groups} | dict(behaviour)
        components = {
            component.name: component for unit in self.cluster.units for component in unit.components
        }
        groups = self.cluster.groups
        self._services = {
            component.name: groups[unit.group].label
            for unit in self.cluster.units
            for component in unit.components
        }
        for nodeid, node in self.nodes.items():
            node.options = subject.options[nodeid]
            node.stop_scale = 1.0
            node.guard.software = RehearsedSoftware(node, self, components)
        if options.quorum.device is not None:
            self.arbiter = Qnetd(options.quorum.device, self._reaches_outside)
        self.timelines = {group.label: Timeline(group.active) for group in subject.simulated}
        self.all_reached = not self.timelines
        """True if users can reach every service. A run tests it after each event."""
        self._dead_links: dict[tuple[int, int], float] = {}
        """The time when each dead link failed, by node and link number."""
        self._split_links: dict[int, Mapping[int, int]] = {}
        """For each link whose switches are disconnected, the switch that each node is attached to."""
        self._split_since: dict[int, float] = {}
        self.unreachable_fence_devices: set[int] = set()
        self.halted: set[int] = set()
        """The nodes that have died, and that their fence devices report as on until they are fenced."""
        self.fence_fails = False
        self.fence_failed: set[int] = set()
        """The nodes whose latest fence attempt failed."""
        self.resets: set[int] = set()
        """The nodes that their watchdogs have reset."""
        self._last_delivery: dict[int, float] = {}
        """The time of each node's latest delivered message."""
        self._roles: dict[str, str] = {}

    # Observation.

    @property
    def cluster(self) -> Cluster:
        """The contents of amf.conf."""
        return self.subject.services

    def _note(self, record: Record) -> None:
        self.history.records.append(record)
        if isinstance(record, Delivered):
            self._last_delivery[record.incarnation[0]] = self.now
        elif isinstance(record, Notified) and record.event == "role":
            role, component = record.content
            self._roles[component] = role
            self.changed()

    def changed(self) -> None:
        """Record on which nodes each service now runs, and on which it is reachable."""
        for group in self.subject.simulated:
            units = [self.cluster.units[number] for number in group.units]
            held = frozenset(unit.nodeid for unit in units if self._holds(unit))
            held -= {nodeid for nodeid in held if self.nodes[nodeid].paused}
            reached = frozenset(unit.nodeid for unit in units if unit.nodeid in held and self._serves(unit))
            self.timelines[group.label].note(self.now, reached, held)
        self.all_reached = all(timeline.is_available for timeline in self.timelines.values())

    def _holds(self, unit: Unit) -> bool:
        """Return True if a component of the unit runs. An SA-aware one counts only while it is active."""
        guard = self.nodes[unit.nodeid].guard
        return any(
            guard.runs(component.name)
            and (not component.aware or self._roles.get(component.name) == "active")
            for component in unit.components
            if component.kind is not Kind.CLEANUP
        )

    def _serves(self, unit: Unit) -> bool:
        software = self._software(unit.nodeid)
        there = not self.nodes[unit.nodeid].paused and not self.is_cut_off(unit.nodeid)
        there = there and software.kernel.dead_links.isdisjoint(
            component.device for component in unit.components
        )
        return there and all(software.works(component.name) for component in unit.components)

    def _software(self, nodeid: int) -> RehearsedSoftware:
        return cast("RehearsedSoftware", self.nodes[nodeid].guard.software)

    def group(self, label: str) -> Group:
        """Return the group of the named service."""
        return next(group for group in self.cluster.groups if group.label == label)

    def cause(self, label: str) -> Cause:
        """Return the reason why no node runs a service."""
        up = [node for node in self.nodes.values() if node.up]
        nodes = {self.cluster.units[number].nodeid for number in self.group(label).units}
        if not up:
            return Cause.NODES
        if all(self.is_cut_off(nodeid) for nodeid in self.nodes):
            return Cause.NETWORK
        best = max(up, key=lambda node: (not self.is_cut_off(node.nodeid), self._is_quorate(node)))
        amf = cast("Amf", best.executive.services[Amf.id])
        if not self._is_quorate(best):
            return Cause.QUORUM
        ledger = cast("Ledger", best.executive.services[Ledger.id])
        # A pair sends no `off` to a device that does not answer.
        if self.fence_failed or any(map(ledger.fences.fencing.silent.problems, self.nodes)):
            return Cause.FENCE
        if self.subject.two_node and len(amf.table.present) < len(self.nodes):
            return Cause.PEER
        awaited = ledger.decision.awaited(Use.SERVICES)
        is_held_back = not all(map(amf.table.permits, self.group(label).instances))
        if is_held_back and Release.OPERATOR in map(amf.health.release_of, awaited):
            return Cause.PROOF
        if not amf.table.may_assign:
            return Cause.QUORUM
        group = self.group(label)
        needed = (group, *reachable(amf.table, group, lambda dependent: dependent.needs))
        has_place = any(self.nodes[nodeid].up and not self.is_cut_off(nodeid) for nodeid in nodes)
        if has_place and any(map(amf.health.view().disk_suspects, needed)):
            return Cause.DISK
        if not has_place:
            return Cause.PLACEMENT
        return Cause.PROGRAM

    def reasons(self, label: str) -> list[str]:
        """Return the output of `aisctl service why` for a service, from the best-connected running node."""
        best = [node for node in self.nodes.values() if node.up and not node.paused]
        best.sort(key=lambda node: (self.is_cut_off(node.nodeid), not self._is_quorate(node)))
        for node in best:
            amf = cast("Amf", node.executive.services[Amf.id])
            named = EntityRef(Entity.INSTANCE, self.group(label).instances[0])
            return amf.commands.why(named)
        return ["No node is running."]

    def _is_quorate(self, node: Node) -> bool:
        quorum = node.executive.services.get(Quorum.id)
        return isinstance(quorum, Quorum) and quorum.quorate

    # Links.

    def is_cut_off(self, nodeid: int) -> bool:
        """Return True if all links of a node are down."""
        return all((nodeid, link.number) in self._dead_links for link in self.subject.links)

    def _reaches_outside(self, nodeid: int) -> bool:
        """corosync-qdevice also falls silent with a paused daemon, because its calls to the daemon block."""
        return not self.is_cut_off(nodeid) and not self.nodes[nodeid].paused

    def cut(self, nodes: Iterable[int], links: Collection[int] | None = None) -> None:
        """Take down the given links of these nodes, or all their links if `links` is None."""
        numbers = [link.number for link in self.subject.links if links is None or link.number in links]
        self._dead_links.update({(nodeid, number): self.now for nodeid in nodes for number in numbers})
        self.changed()

    def plug_in(self, nodes: Iterable[int]) -> None:
        """Restore all links of these nodes."""
        for nodeid in nodes:
            for link in self.subject.links:
                self._dead_links.pop((nodeid, link.number), None)
        self.changed()

    def split_link(self, nodes: Collection[int], link: int) -> None:
        """Partition one link between the switch of these nodes and the switch of the others."""
        self._split_links[link] = {nodeid: int(nodeid in nodes) for nodeid in self.nodes}
        self._split_since[link] = self.now

    def _transmit(self, source: int, target: int, frame: bytes) -> None:
        if not (self._dead_links or self._split_links) or self._passes(source, target):
            super()._transmit(source, target, frame)

    def _passes(self, source: int, target: int) -> bool:
        """Return True if a frame gets through. A dead link stays in use until its failure has been detected.
        """
        for link in sorted(self.subject.links, key=lambda candidate: (-candidate.priority, candidate.number)):
            since = self._dead_since(source, target, link.number)
            if since is None:
                return True
            if self.now < since + link.silence:
                return False
        return False

    def _dead_since(self, source: int, target: int, link: int) -> float | None:
        ends = [self._dead_links[node, link] for node in (source, target) if (node, link) in self._dead_links]
        sides = self._split_links.get(link)
        if sides is not None and sides[source] != sides[target]:
            ends.append(self._split_since[link])
        return min(ends, default=None)

    # Machines.

    def behaviour(self, component: str) -> Behaviour:
        """Return the behaviour of the service that a component belongs to."""
        return self._conduct[self.service_of(component)]

    def service_of(self, component: str) -> str:
        """Return the name of the service that a component belongs to."""
        return self._services[component]

    def behaviour_of(self, service: str) -> Behaviour:
        """Return the behaviour of the named service."""
        return self._conduct[service]

    def hang(self, service: str) -> None:
        """Make a service's processes hang on all nodes."""
        for nodeid in self.nodes:
            self._software(nodeid).hang(service)

    def slow_down_stop(self, service: str, seconds: float) -> None:
        """Let a service's processes take longer to stop, including those that already run."""
        self.behaviour_of(service).stop = seconds
        for nodeid in self.nodes:
            self._software(nodeid).update_stop_times()

    def kill(self, service: str) -> None:
        """Kill a service's processes on all nodes."""
        for nodeid in self.nodes:
            self._software(nodeid).die(service)

    def pause(self, nodeid: int) -> None:
        """Pause a whole machine."""
        self.nodes[nodeid].pause()
        self.changed()

    def resume(self, nodeid: int) -> None:
        """Resume a paused machine."""
        self.nodes[nodeid].resume()
        self.changed()

    def reaches_fence_device(self, nodeid: int, target: str, agent: str) -> bool:
        """Return True if a node can use this agent for `target`. Shared storage needs no network."""
        is_dead_board = (
            agent.startswith(BOARDS) and self._named(target).nodeid in self.unreachable_fence_devices
        )
        return not (self.fence_fails or is_dead_board or (self.is_cut_off(nodeid) and agent not in UNFENCING))

    def fence(self, nodeid: int, target: str, agent: str) -> bool:
        """Fence `target` on behalf of a node. Return False if that fails."""
        node = self._named(target)
        is_fenced = agent != "fence_kdump" and self.reaches_fence_device(nodeid, target, agent)
        if is_fenced and agent in UNFENCING:
            is_fenced = node.world.fence_devices.reserve(nodeid, node.nodeid, "off") == 0
        elif is_fenced:
            self.halted.discard(node.nodeid)
            node.power_off()
        (self.fence_failed.discard if is_fenced else self.fence_failed.add)(node.nodeid)
        return is_fenced

    def is_on(self, target: str) -> bool:
        """Return True if the named node is powered on."""
        node = self._named(target)
        return node.powered or node.nodeid in self.halted

    def _named(self, name: str) -> Node:
        return self.nodes[self.fence_devices.nodeid_of(name)]

    # Watchdogs.

    @staticmethod
    def _is_served(node: Node) -> bool:
        """Return True if the node is in an operational ring and serves its clients."""
        return node.serving and node.executive.totem.core.state is State.OPERATIONAL

    def watch(self) -> None:
        """Start the watchdogs, which reset any node that is without a ring for too long."""
        for nodeid, node in self.nodes.items():
            silent = self.now - self._last_delivery.get(nodeid, self.now)
            if node.up and not (node.paused or self._is_served(node)) and silent >= self._watchdog:
                self._last_delivery.pop(nodeid)
                self.resets.add(nodeid)
                node.power_off()
                self.later(BOOT_TIME, node.power_on)
        self.later(WATCHDOG_INTERVAL, self.watch)
