"""The sequence for replicas: beside a bad disk, a replica and then the primary are lost, and both return.

The operator then follows the status. The checker "newest data" judges each promotion.
"""

import json
from enum import StrEnum, auto
from functools import partial
from itertools import product
from typing import NamedTuple

from aisexec_ipc.status.advice import Act
from aisexec_ipc.status.health import ClusterHealth
from aisexec_tools.sim.edits import newest_data
from aisexec_tools.sim.edits.writes import Writes
from tests.sim.pairs import defects, events
from tests.sim.pairs.cluster import STEPS, Cluster, service_text
from tests.sim.pairs.durable_sequence import DISK_DEFECTS, STEPS_MAX, Role
from tests.sim.pairs.table import REPLICATED, Defect, Event, Layout, Pair, Place

WRITE_TIME = 2 * newest_data.LAG_MAX
"""The seconds for which a primary writes alone."""


class Scores(StrEnum):
    """How the agent scores a replica."""

    ROWS = auto()
    EQUAL = auto()


class Sequence(NamedTuple):
    layout: Layout
    defect: Defect
    bad: Role
    returns_first: Role
    scores: Scores
    seed: int = 0

    def __str__(self):
        return "-".join(map(str, self))

    @classmethod
    def named(cls, name):
        layout, defect, bad, first, scores, seed = name.split("-")
        return cls(Layout(layout), Defect(defect), Role(bad), Role(first), Scores(scores), int(seed))


def all_sequences(seed):
    for cell in product(Layout, DISK_DEFECTS, Role, (Role.STALE, Role.WRITER), Scores):
        sequence = Sequence(*cell, seed)
        if (sequence.layout, sequence.bad) != (Layout.TWO_FENCED, Role.THIRD):
            yield sequence


class DatabaseCluster(Cluster):
    """Runs a primary on `writer` and a replica on `stale`, which the service's list of nodes prefers."""

    def __init__(self, layout, *, scores=Scores.EQUAL, replicas=2, seed=0, trace=False):
        self._replicas = replicas
        super().__init__(Pair(layout, Defect.FULL_DISK, Event.POWER_LOSS, Place.SAME, seed), trace=trace)
        self.stale, self.writer = self.nodes[:2]
        for node in self.nodes:
            node.guard.software.agents.scorer = partial(self._score, node, scores)

    def _amf_conf(self):
        return service_text(REPLICATED, self.pair.nodes[: self._replicas], "every = 10s")

    def _score(self, node, scores):
        writes = Writes(self.site.history, STEPS[REPLICATED], self.site.now)
        if not writes.acknowledged:
            return int(node is self.writer)
        return writes.last_received(node.nodeid) if scores is Scores.ROWS else 1

    def __enter__(self):
        assert self.wait_for_primary() is self.writer
        self.site.wait(2)
        return self

    def __exit__(self, *error):
        self.site.end()
        newest_data.check(self.site.history)

    def wait_for_primary(self, seconds=events.SERVE_TIME):
        """Return the node of the primary, or None if there is none in time."""
        self.site.wait(seconds, lambda: bool(self.hosts()[REPLICATED]))
        return next((self.site.machines[nodeid] for nodeid in self.hosts()[REPLICATED]), None)

    def begin_defect(self, defect, node):
        self.bad = node
        getattr(defects, defect)(self)

    def lose_in_turn(self, *nodes):
        for node in nodes[:-1]:
            events.power_loss(self, node)
            self.site.wait(WRITE_TIME)
        events.power_loss(self, nodes[-1])
        self.site.wait(events.BOOT_TIME)

    def boot(self, node):
        """Start a node. A real daemon does not start while its disk hangs, so the boot ends a hang."""
        if node.disk.is_hung:
            self.repair(node)
        self.site.do(node.start)

    def repair(self, node):
        node.set_full(False)
        self.site.do(node.heal)

    def run(self, node, *words):
        command = self.aisctl(node, *words)
        assert command.status == 0, command.errors

    def service(self, node):
        """Return what a node's status says about the database."""
        health = ClusterHealth.from_json(json.loads(self.aisctl(node, "status", "--json").output))
        return health.services[0]

    def follow_advice(self):
        """Take the advised steps until there is a primary. With all nodes up, none may give up data."""
        for _ in range(STEPS_MAX):
            for node in self.nodes:
                if not node.powered:
                    self.boot(node)
            if self.wait_for_primary():
                return
            service = self.service(self.site.running[0])
            for step in service.advice.steps:
                assert not step.may_lose_data, service
                if step.act is Act.REPAIR_DISK:
                    assert step.nodes == (self.bad.name,), service
                    self.repair(self.bad)
        raise AssertionError(f"the advice leads to no primary: {service}")


def play(sequence, *, trace=False):
    """Play a sequence, and return the role of the node that has the primary in the end."""
    with DatabaseCluster(sequence.layout, scores=sequence.scores, seed=sequence.seed, trace=trace) as cluster:
        nodes = dict(zip(Role, cluster.nodes, strict=False))
        cluster.begin_defect(sequence.defect, nodes[sequence.bad])
        cluster.lose_in_turn(cluster.stale, cluster.writer)
        cluster.boot(nodes[sequence.returns_first])
        cluster.site.wait(events.BOOT_TIME)
        cluster.follow_advice()
        return next(role for role, node in nodes.items() if node is cluster.wait_for_primary())
