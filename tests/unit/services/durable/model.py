"""A randomised model of view changes, without messages: nodes crash, partition, merge and write.

Disks lag behind, and a crash loses unsynced data. Every ring that resumes must have all acknowledged changes.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import dataclass, field

from aisexec.services.durable.view_change import (
    ReplicaStatus,
    View,
    ViewNumber,
    VoterSet,
    decide,
    is_change_committed,
    is_view_committed,
    needs_renewal,
    next_view,
    renewed,
)


@dataclass
class State:
    """The state of a node, in memory or on disk."""

    view: View | None = None
    complete: bool = False
    log: tuple[int, ...] = ()
    replaced: int = 0
    """The position of the state that is replacing this node's."""


@dataclass
class Node:
    """One node of the model."""

    memory: State = field(default_factory=State)
    disk: State = field(default_factory=State)
    unsynced: list[State] = field(default_factory=list)
    up: bool = False
    kept_quorum: bool = False
    off: frozenset[int] = frozenset()

    def replica(self) -> ReplicaStatus:
        """Return the status that the node reports in a view change."""
        one = self.memory
        position = len(one.log) if one.complete else one.replaced
        return ReplicaStatus(one.view, one.complete, position, self.kept_quorum, self.off)

    def save(self, view: View, complete: bool, log: tuple[int, ...]) -> None:
        """Change the state in memory and queue it for the disk."""
        self.memory = State(view, complete, log)
        self.unsynced.append(self.memory)

    def sync(self, count: int) -> None:
        """Write the oldest `count` queued states to the disk."""
        if count and self.unsynced:
            self.disk = self.unsynced[:count][-1]
            del self.unsynced[:count]

    def die(self) -> None:
        """Crash, losing everything that is not on disk."""
        self.memory, self.unsynced = self.disk, []
        self.up = self.kept_quorum = False
        self.off = frozenset()


@dataclass
class Ring:
    """A partition: nodes that can reach each other."""

    nodes: frozenset[int]
    quorate: bool = False
    view: View | None = None
    log: tuple[int, ...] = ()


class Cluster:
    """The nodes, their partitions, and the changes acknowledged so far."""

    def __init__(self, seed: int, voters: VoterSet) -> None:
        self.draw = random.Random(seed)
        self.voters = voters
        self.nodes = {nodeid: Node() for nodeid in sorted(voters.nodes)}
        self.rings: list[Ring] = []
        self.device: Ring | None = None
        """The ring that the quorum device votes for."""
        self.time = 0
        self.written = 0
        self.acknowledged: set[int] = set()
        self.resumed = 0
        """How often a ring has resumed with a new view."""

    # Random events.

    def step(self) -> None:
        """Perform one random event."""
        draw = self.draw
        self.time += 1
        weighted = {self.write: 12, self.sync: 12, self.fetch: 6, self.repartition: 2, self.die: 1,
                    self.start: 2, self.leave: 1, self.power_cut: 0.3, self.change_vote: 1}  # fmt: skip
        (action,) = draw.choices(list(weighted), list(weighted.values()))
        action()
        self.acknowledge()

    def _up(self) -> list[int]:
        return [nodeid for nodeid, node in self.nodes.items() if node.up]

    def die(self) -> None:
        """Crash a random node."""
        if up := self._up():
            self.nodes[self.draw.choice(up)].die()
            self.repartition()

    def power_cut(self) -> None:
        """Crash all nodes."""
        for node in self.nodes.values():
            node.die()
        self.repartition()

    def start(self) -> None:
        """Start some of the stopped nodes."""
        for node in self.nodes.values():
            node.up = node.up or self.draw.random() < 0.5
        self.repartition()

    def leave(self) -> None:
        """Stop a random node cleanly."""
        rings = [ring for ring in self.rings if len(ring.nodes) > 1]
        if not rings:
            return
        ring = self.draw.choice(rings)
        leaver = self.draw.choice(sorted(ring.nodes))
        for nodeid in ring.nodes - {leaver}:
            self.nodes[nodeid].off |= {leaver}
        self.nodes[leaver].sync(len(self.nodes[leaver].unsynced))
        self.nodes[leaver].die()
        self.repartition()

    def repartition(self) -> None:
        """Split the running nodes into new random partitions."""
        sides: dict[int, set[int]] = {}
        count = self.draw.choice((1, 1, 2, 3))
        for nodeid in self._up():
            sides.setdefault(self.draw.randrange(count), set()).add(nodeid)
        self.rings = [Ring(frozenset(side)) for side in sides.values()]
        self.device = self.draw.choice([*self.rings, None]) if self.voters.device else None
        for ring in self.rings:
            for nodeid in ring.nodes:
                self.nodes[nodeid].off -= ring.nodes
        self.count()

    def change_vote(self) -> None:
        """Move the quorum device's vote to a random ring, after withdrawing it from all."""
        if self.voters.device and self.rings:
            self.device = None
            self.count()
            self.device = self.draw.choice(self.rings)
            self.count()

    def count(self) -> None:
        """Count each ring's votes, and let the quorate rings try to resume."""
        for ring in self.rings:
            votes = self.voters.of(ring.nodes) + (self.voters.device if ring is self.device else 0)
            ring.quorate = votes >= self.voters.needed
            if not ring.quorate:
                ring.view = None
                for nodeid in ring.nodes:
                    self.nodes[nodeid].kept_quorum = False
        for ring in self.rings:
            if ring.quorate and ring.view is None:
                self.resume(ring)

    def resume(self, ring: Ring) -> None:
        """Form a view if the rules allow it, and check that it has all acknowledged changes."""
        replicas = {nodeid: self.nodes[nodeid].replica() for nodeid in ring.nodes}
        decision = decide(replicas, ring.nodes, [self.voters])
        if not decision.may_resume:
            return
        ring.log = self.nodes[min(decision.sources)].memory.log
        missing = self.acknowledged - set(ring.log)
        assert not missing, f"{sorted(ring.nodes)} resume without {missing}: {replicas}"
        known = [one.view.number for one in replicas.values() if one.view]
        number = ViewNumber(max((one.ring_seq for one in known), default=0), 2 * self.time)
        ring.view = next_view(number, replicas, decision, [self.voters])
        self.resumed += 1
        for nodeid in ring.nodes:
            node = self.nodes[nodeid]
            if nodeid in decision.sources:
                node.save(ring.view, True, ring.log)
            else:
                node.memory = State(node.memory.view, replaced=len(ring.log))
                node.kept_quorum = False

    # Actions of the rings that have a view.

    def _active_rings(self) -> Iterable[Ring]:
        return [ring for ring in self.rings if ring.view is not None]

    def write(self) -> None:
        """Make a change, which the nodes apply at different times."""
        for ring in self._active_rings():
            if self.draw.random() < 0.5:
                self.written += 1
                ring.log += (self.written,)
            for nodeid in ring.nodes:
                node = self.nodes[nodeid]
                if node.memory.complete and self.draw.random() < 0.7 and ring.view:
                    upto = self.draw.randint(len(node.memory.log), len(ring.log))
                    node.save(ring.view, True, ring.log[:upto])

    def fetch(self) -> None:
        """Let non-members record the view once all members have it on disk.

        Later they complete their transfer and become members of a renewed view.
        """
        for ring in self._active_rings():
            if ring.view is None or not all(self._number(n) == ring.view.number for n in ring.view.members):
                continue
            for nodeid in ring.nodes:
                node = self.nodes[nodeid]
                if node.memory.view != ring.view and not node.memory.complete:
                    node.save(ring.view, False, ())
            if not self._is_view_committed(ring):
                continue
            for nodeid in ring.view.members:
                if not self.nodes[nodeid].kept_quorum:
                    self.nodes[nodeid].kept_quorum, self.nodes[nodeid].off = True, frozenset()
            joined = [n for n in ring.nodes if not self.nodes[n].memory.complete and self.draw.random() < 0.3]
            for nodeid in joined:
                self.nodes[nodeid].save(ring.view, True, ring.log)
                self.nodes[nodeid].sync(len(self.nodes[nodeid].unsynced))
            if joined or needs_renewal(ring.view, [self.voters]):
                ring.view = renewed(ring.view, ring.view.members | set(joined), [self.voters])
                for nodeid in ring.view.members:
                    self.nodes[nodeid].save(ring.view, True, self.nodes[nodeid].memory.log)

    def sync(self) -> None:
        """Let each disk make random progress."""
        for node in self.nodes.values():
            node.sync(self.draw.choice((0, 1, 5)))

    def acknowledge(self) -> None:
        """Acknowledge the changes that are committed."""
        for ring in self._active_rings():
            view = ring.view
            assert view is not None
            if not self._is_view_committed(ring):
                continue
            for change in reversed(ring.log):
                if change in self.acknowledged:
                    break
                having = frozenset(
                    n
                    for n in self._recorded_by(ring)
                    if self.nodes[n].disk.complete and change in self.nodes[n].disk.log
                )
                if is_change_committed(view, having):
                    self.acknowledged |= set(ring.log[: ring.log.index(change) + 1])
                    break

    def _recorded_by(self, ring: Ring) -> frozenset[int]:
        return frozenset(n for n in ring.nodes if ring.view and self._number(n) == ring.view.number)

    def _is_view_committed(self, ring: Ring) -> bool:
        return ring.view is not None and is_view_committed(ring.view, self._recorded_by(ring), ring.nodes)

    def _number(self, nodeid: int) -> ViewNumber | None:
        view = self.nodes[nodeid].disk.view
        return None if view is None else view.number
