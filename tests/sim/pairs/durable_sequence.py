"""The sequence for durable state: two nodes are lost in turn beside a bad disk, and both return.

The operator then follows the status and docs/operating/durable-state.md, but cannot repair the disk.

The second node goes on writing before it is lost. The defect is on any node, and begins before or after those
writes. Every acknowledged key must remain, unless damage has hit its only copy.
"""

import json
from enum import StrEnum, auto
from itertools import product
from typing import NamedTuple

from aisexec.services.data.kv.engine import KeyValueSocket
from aisexec_ipc.status.advice import Act
from aisexec_ipc.status.health import ClusterHealth, Health
from aisexec_tools.sim.operations.operator import advice_in
from tests.sim.pairs import defects, events
from tests.sim.pairs.cluster import Cluster, service_text
from tests.sim.pairs.table import NEIGHBOUR, Defect, Event, Layout, Pair, Place

DISK_DEFECTS = (Defect.HUNG_DISK, Defect.SLOW_DISK, Defect.FULL_DISK, Defect.DAMAGED_DISK)

START_TIME = 3.0
STEPS_MAX = 4
"""The number of steps within which the advice must lead to a store that serves."""


class Role(StrEnum):
    """A node's part in the sequence."""

    STALE = auto()
    """The node is lost first."""
    WRITER = auto()
    """The node goes on writing, and is lost second."""
    THIRD = auto()
    """The node keeps running."""


class Onset(StrEnum):
    """When the defect begins."""

    EARLY = auto()
    """Before the first loss."""
    LATE = auto()
    """After the writes that the stale node misses, which a hung or full disk could otherwise prevent."""


class Sequence(NamedTuple):
    layout: Layout
    defect: Defect
    bad: Role
    onset: Onset
    returns_first: Role
    seed: int = 0

    def __str__(self):
        return "-".join(map(str, self))

    @classmethod
    def named(cls, name):
        layout, defect, bad, onset, first, seed = name.split("-")
        return cls(Layout(layout), Defect(defect), Role(bad), Onset(onset), Role(first), int(seed))


def all_sequences(seed):
    for cell in product(Layout, DISK_DEFECTS, Role, Onset, (Role.STALE, Role.WRITER)):
        sequence = Sequence(*cell, seed)
        if (sequence.layout, sequence.bad) != (Layout.TWO_FENCED, Role.THIRD):
            yield sequence


class StoreCluster(Cluster):
    """A cluster with a single service, which remembers the keys that it has acknowledged."""

    def __init__(self, layout, defect, seed, *, trace=False):
        super().__init__(Pair(layout, defect, Event.POWER_LOSS, Place.SAME, seed), trace=trace)
        self.acknowledged = set()

    def _amf_conf(self):
        return service_text(NEIGHBOUR, self.pair.nodes)

    def __enter__(self):
        self.site.wait(START_TIME)
        assert self.write(self.bad)
        return self

    def __exit__(self, *error):
        self.site.end()

    def begin_defect(self):
        getattr(defects, self.pair.defect)(self)

    def write(self, node):
        """Write new keys until one is acknowledged. Return False if none is within SERVE_TIME."""
        deadline = self.site.now + events.SERVE_TIME
        while self.site.now < deadline:
            if node.serving and self.probes.is_write_accepted(node):
                self.acknowledged.add(self.probes.written[-1])
                return True
            self.site.wait(1)
        return False

    def boot(self, node):
        """Start a node. A hung disk lets the daemon start, and hangs again at its first write."""
        self.site.do(node.start)
        self.site.wait(START_TIME)

    def stop(self, node):
        self.site.do(node.leave)
        assert self.site.wait(events.STOP_TIMEOUT, lambda: not node.up), f"{node.name} does not stop"

    def health(self, node):
        if self.site.traced:
            print(f"{self.site.now:.1f} s, {node.name}:\n{self.aisctl(node, 'status').output}")
        return ClusterHealth.from_json(json.loads(self.aisctl(node, "status", "--json").output))

    def held_keys(self):
        """Return the acknowledged keys that any running daemon has, whether or not it serves them."""
        stores = [node.executive.services[KeyValueSocket.id].replica.store for node in self.site.running]
        return {key for key in self.acknowledged if any(key in store.entries for store in stores)}


def play(sequence, *, trace=False):
    """Play a sequence, and return its violations as texts."""
    with StoreCluster(sequence.layout, sequence.defect, sequence.seed, trace=trace) as cluster:
        roles = [sequence.bad, *(role for role in Role if role is not sequence.bad)]
        nodes = dict(zip(roles, cluster.nodes, strict=False))
        lost = [nodes[Role.STALE], nodes[Role.WRITER]]
        _lose_in_turn(cluster, *lost, sequence.onset)
        first, second = lost if sequence.returns_first is Role.STALE else reversed(lost)
        cluster.boot(first)
        held = cluster.held_keys()
        cluster.write(first)  # a stale node that resumed alone would acknowledge this
        held |= cluster.held_keys()
        cluster.boot(second)
        if sequence.defect is Defect.DAMAGED_DISK and sequence.layout is Layout.TWO_FENCED:
            cluster.acknowledged = held | cluster.held_keys()  # the damage may have hit the only copy
        return [*follow_advice(cluster), *read_back(cluster)]


def _lose_in_turn(cluster, stale, writer, onset):
    if onset is Onset.EARLY:
        cluster.begin_defect()
    events.power_loss(cluster, stale)
    has_written = cluster.write(writer)
    assert has_written or (onset is Onset.EARLY and stale is not cluster.bad)
    if onset is Onset.LATE:
        cluster.begin_defect()
    events.power_loss(cluster, writer)
    cluster.site.wait(events.BOOT_TIME)


def follow_advice(cluster):
    """Take the advised steps until a node with a good disk accepts a write. Yield the violations."""
    node = cluster.nodes[1]
    for _ in range(STEPS_MAX):
        if cluster.write(node):
            return
        health = cluster.health(node)
        for advice in advice_in(health):
            if advice.steps and advice.steps[0].act is Act.WAIT:
                yield f"the status advises a wait that does not end: {health.summary}"
        if not _take_step(cluster, node, health.durable):
            break
    yield f"the advice does not lead out: {health.durable.reason} {health.durable.advice.text}"


def _take_step(cluster, node, durable):
    """Take the first step that is possible. A node that was stopped for its disk is not brought back."""
    bad = cluster.bad
    for step in durable.advice.steps:
        if step.act is Act.REPAIR_DISK and durable.state is Health.FAILED and step.nodes == (bad.name,):
            cluster.stop(bad)  # the manual's section "One bad disk"
            return True
        if step.act is Act.RUN:
            command = cluster.aisctl(node, *step.argv[1:])
            assert command.status == 0, command.errors
            return True
    return False


def read_back(cluster):
    """Yield the losses that clients see now, and after a power failure and the repair of the disk."""
    yield from _losses(cluster, cluster.nodes[1], "after the advice")
    for node in cluster.nodes:
        events.power_loss(cluster, node)
    cluster.bad.set_full(False)
    cluster.site.do(cluster.bad.heal)
    for node in cluster.nodes:
        cluster.site.do(node.start)
    for node in cluster.nodes:
        cluster.write(node)
        yield from _losses(cluster, node, "after the repair")


def _losses(cluster, node, when):
    if missing := cluster.acknowledged - cluster.probes.keys(node):
        yield f"{when}, {node.name} lacks the acknowledged keys {sorted(missing)}"
