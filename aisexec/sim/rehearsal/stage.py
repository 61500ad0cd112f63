"""The user's cluster in the simulator: its links and switches, its machines, and who reaches what."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import Enum
from typing import Final, cast

from aisexec.node.leaving import PROGRAMS_END_TIMEOUT
from aisexec.services.amf.engine import Amf
from aisexec.services.amf.model import Cluster, Group, Kind, Unit
from aisexec.services.amf.names import Named
from aisexec.services.amf.why import why
from aisexec.services.quorum import Quorum
from aisexec.sim.cluster.history import Delivered, Heard, Record
from aisexec.sim.cluster.network import Network
from aisexec.sim.cluster.node import Node
from aisexec.sim.plans.plan import NetworkProfile
from aisexec.sim.rehearsal.guard import Conduct, RehearsedPrograms
from aisexec.sim.rehearsal.reading import Subject
from aisexec.sim.rehearsal.timeline import Timeline
from aisexec.sim.rehearsal.voter import Voter
from aisexec.totem.core import State
from aisexec_ipc.layouts.amf import Entity

LATENCY: Final = 0.001
"""Seconds that a frame takes: more than mostly, since a ring that waits sends its token all the time."""
LOOK: Final = 1.0
"""Seconds between two looks of a watchdog."""
BOOT_TIME: Final = 30.0
"""Seconds from a reset to the start of the executive."""


class Cause(Enum):
    """Why a service is away for good."""

    NODES = "no node is left"
    NETWORK = "the nodes cannot reach each other, and nobody can reach them"
    QUORUM = "those that are left have no quorum"
    PARTNER = "the other node cannot know whether it is off"
    FENCE = "it cannot be switched off"
    PLACES = "it may not run on the nodes that are left"
    PROGRAM = "its program does not run"


class Stage(Network):
    """A cluster, and what can be done to it."""

    def __init__(
        self,
        subject: Subject,
        seed: int,
        *,
        watchdog: float,
        conduct: Mapping[str, Conduct] = {},
        traced: bool = False,
    ) -> None:
        """watchdog: seconds without the cluster after which nodes reset themselves.  conduct: by service."""
        self.subject = subject
        options = next(iter(subject.options.values()))
        profile = NetworkProfile(latency=LATENCY)
        super().__init__(tuple(subject.options), seed, subject.settings, profile, options, traced=traced)
        self.record = self._note
        self._watchdog = watchdog
        self._conduct = {group.label: Conduct() for group in self.cluster.groups} | dict(conduct)
        components = {one.name: one for unit in self.cluster.units for one in unit.components}
        groups = self.cluster.groups
        self._services = {
            one.name: groups[unit.group].label for unit in self.cluster.units for one in unit.components
        }
        for nodeid, node in self.nodes.items():
            node.options = subject.options[nodeid]
            node.programs_end_timeout = PROGRAMS_END_TIMEOUT
            node.programs_held = RehearsedPrograms(node, self, components)
            node.machine.programs = node.programs_held
        if options.quorum.device is not None:
            self.arbiter = Voter(options.quorum.device, self._reaches_outside)
        self.timelines = {group.label: Timeline(group.active) for group in subject.played}
        self._dead_links: dict[tuple[int, int], float] = {}
        """Node and link, and since when nothing passes there."""
        self._apart: dict[int, Mapping[int, int]] = {}
        """Links between whose switches nothing passes: by nodeid the switch."""
        self._apart_since: dict[int, float] = {}
        self.unreachable_outlets: set[int] = set()
        self.fence_fails = False
        self.not_switched_off: set[int] = set()
        """Nodes for which a fence command has failed last."""
        self.resets: set[int] = set()
        """Nodes that their watchdogs have reset."""
        self._heard: dict[int, float] = {}
        """When nodes have got a message last."""
        self._roles: dict[str, str] = {}

    # Looking.

    @property
    def cluster(self) -> Cluster:
        """What amf.conf describes."""
        return self.subject.services

    def _note(self, record: Record) -> None:
        self.history.records.append(record)
        if isinstance(record, Delivered):
            self._heard[record.life[0]] = self.now
        elif isinstance(record, Heard) and record.event == "role":
            role, component = record.content
            self._roles[component] = role
            self.changed()

    def changed(self) -> None:
        """Who reaches which service now?"""
        for group in self.subject.played:
            units = [self.cluster.units[number] for number in group.units]
            held = frozenset(unit.nodeid for unit in units if self._holds(unit))
            held -= {nodeid for nodeid in held if self.nodes[nodeid].paused}
            reached = frozenset(unit.nodeid for unit in units if unit.nodeid in held and self._serves(unit))
            self.timelines[group.label].note(self.now, reached, held)

    def _holds(self, unit: Unit) -> bool:
        """A program that has registered counts when it is active."""
        guard = self._guard(unit.nodeid)
        return any(
            guard.runs(one.name) and (not one.aware or self._roles.get(one.name) == "active")
            for one in unit.components
            if one.kind is not Kind.CLEANUP
        )

    def _serves(self, unit: Unit) -> bool:
        guard = self._guard(unit.nodeid)
        there = not self.nodes[unit.nodeid].paused and not self.is_cut_off(unit.nodeid)
        return there and all(guard.works(one.name) for one in unit.components)

    def _guard(self, nodeid: int) -> RehearsedPrograms:
        return cast("RehearsedPrograms", self.nodes[nodeid].programs_held)

    @property
    def all_reached(self) -> bool:
        """Every service is there."""
        return all(one.is_reached for one in self.timelines.values())

    def group(self, label: str) -> Group:
        """By the service's name."""
        return next(group for group in self.cluster.groups if group.label == label)

    def cause(self, label: str) -> Cause:
        """Why nobody runs this service."""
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
        if self.not_switched_off:
            return Cause.FENCE
        if self.subject.two_node and len(amf.table.present) < len(self.nodes):
            return Cause.PARTNER
        if not amf.table.decides:
            return Cause.QUORUM
        if not any(self.nodes[nodeid].up and not self.is_cut_off(nodeid) for nodeid in nodes):
            return Cause.PLACES
        return Cause.PROGRAM

    def reasons(self, label: str) -> list[str]:
        """Why nobody runs this service, in the words of `aisexec-amf why` on a node that is there."""
        best = [node for node in self.nodes.values() if node.up and not node.paused]
        best.sort(key=lambda node: (self.is_cut_off(node.nodeid), not self._is_quorate(node)))
        for node in best:
            table = cast("Amf", node.executive.services[Amf.id]).table
            named = Named(Entity.INSTANCE, self.group(label).instances[0])
            return list(why(table, named, self.wall_time(node.nodeid)))
        return ["No node is there."]

    def _is_quorate(self, node: Node) -> bool:
        quorum = node.executive.services.get(Quorum.id)
        return isinstance(quorum, Quorum) and quorum.quorate

    # Links.

    def is_cut_off(self, nodeid: int) -> bool:
        """Nobody reaches it."""
        return all((nodeid, link.number) in self._dead_links for link in self.subject.links)

    def _reaches_outside(self, nodeid: int) -> bool:
        return not self.is_cut_off(nodeid)

    def cut(self, nodes: Iterable[int], links: Collection[int] | None = None) -> None:
        """Nothing passes these cables any more; None: all that the nodes have."""
        numbers = [link.number for link in self.subject.links if links is None or link.number in links]
        self._dead_links.update({(nodeid, number): self.now for nodeid in nodes for number in numbers})
        self.changed()

    def plug_in(self, nodes: Iterable[int]) -> None:
        """All cables of these nodes are whole."""
        for nodeid in nodes:
            for link in self.subject.links:
                self._dead_links.pop((nodeid, link.number), None)
        self.changed()

    def part(self, nodes: Collection[int], link: int) -> None:
        """The cable between the switch of these nodes and that of the others fails."""
        self._apart[link] = {nodeid: int(nodeid in nodes) for nodeid in self.nodes}
        self._apart_since[link] = self.now

    def mend(self) -> None:
        """All cables and switches."""
        self._dead_links.clear()
        self._apart.clear()
        self.changed()

    def _transmit(self, source: int, target: int, frame: bytes) -> None:
        if not (self._dead_links or self._apart) or self._passes(source, target):
            super()._transmit(source, target, frame)

    def _passes(self, source: int, target: int) -> bool:
        """By the best link that is used: a dead one is, until its silence was noticed."""
        for link in sorted(self.subject.links, key=lambda one: (-one.priority, one.number)):
            since = self._dead_since(source, target, link.number)
            if since is None:
                return True
            if self.now < since + link.silence:
                return False
        return False

    def _dead_since(self, source: int, target: int, link: int) -> float | None:
        ends = [self._dead_links[node, link] for node in (source, target) if (node, link) in self._dead_links]
        sides = self._apart.get(link)
        if sides is not None and sides[source] != sides[target]:
            ends.append(self._apart_since[link])
        return min(ends, default=None)

    # Machines.

    def conduct(self, component: str) -> Conduct:
        """Of the service that a component belongs to."""
        return self._conduct[self.service_of(component)]

    def service_of(self, component: str) -> str:
        """Its name."""
        return self._services[component]

    def conduct_of(self, service: str) -> Conduct:
        """How its programs behave."""
        return self._conduct[service]

    def hang(self, service: str) -> None:
        """Its programs do nothing any more, wherever they run."""
        for nodeid in self.nodes:
            self._guard(nodeid).hang(service)

    def die(self, service: str) -> None:
        """Its programs do, wherever they run."""
        for nodeid in self.nodes:
            self._guard(nodeid).die(service)

    def pause(self, nodeid: int) -> None:
        """The whole machine stands still."""
        self.nodes[nodeid].pause()
        self.changed()

    def resume(self, nodeid: int) -> None:
        """It goes on."""
        self.nodes[nodeid].resume()
        self.changed()

    def switch_off(self, nodeid: int, target: str) -> bool:
        """See World of the guard."""
        node = self._named(target)
        if self.fence_fails or self.is_cut_off(nodeid) or node.nodeid in self.unreachable_outlets:
            self.not_switched_off.add(node.nodeid)
            return False
        self.not_switched_off.discard(node.nodeid)
        node.power_off()
        return True

    def is_on(self, target: str) -> bool:
        """See World of the guard."""
        return self._named(target).powered

    def _named(self, name: str) -> Node:
        return self.nodes[next(node.nodeid for node in self.cluster.nodes if node.name == name)]

    # Watchdogs.

    @staticmethod
    def _is_served(node: Node) -> bool:
        """It is in a ring, and programs can do something there."""
        return node.serving and node.executive.totem.core.state is State.OPERATIONAL

    def watch(self) -> None:
        """From now on nodes reset themselves that are without the cluster for too long."""
        for nodeid, node in self.nodes.items():
            silent = self.now - self._heard.get(nodeid, self.now)
            if node.up and not (node.paused or self._is_served(node)) and silent >= self._watchdog:
                self._heard.pop(nodeid)
                self.resets.add(nodeid)
                node.power_off()
                self.later(BOOT_TIME, node.power_on)
        self.later(LOOK, self.watch)
