"""The simulated disk, tested under a journal."""

import heapq
import random
from itertools import count

import pytest

from aisexec.journal.journal import Journal
from aisexec.journal.recovery import recover
from aisexec_tools.sim.cluster.disk import FULL, Disk
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse


class Clock:
    def __init__(self):
        self.now = 0.0
        self.due = []
        self.order = count()

    def later(self, delay, action):
        heapq.heappush(self.due, (self.now + delay, next(self.order), action))

    def run(self, until):
        while self.due and self.due[0][0] <= until:
            self.now, _, action = heapq.heappop(self.due)
            action()
        self.now = until


class Node:
    """A journal and its values on a simulated disk. `start` recovers them, as after a restart."""

    def __init__(self, seed=1):
        self.clock = Clock()
        self.disk = Disk(self.clock, f"{seed}")
        self.start()

    def start(self):
        found = recover(self.disk.read())
        self.damage, self.values = found.damage, dict(found.entries)
        self.journal = Journal(self.values.get, found.start)

    def put(self, key, value):
        self.values[key] = value
        self.journal.put(key, value)
        self.pump()

    def pump(self):
        if step := self.journal.take():
            self.disk.perform(step, self.done)

    def done(self, error):
        self.journal.done(error)
        self.pump()


@pytest.mark.parametrize("seed", range(20))
def test_synced_changes_survive_a_power_cut(seed):
    draw = random.Random(seed)
    node = Node(seed)
    for _ in range(5):
        history = {node.journal.lsn: dict(node.values)}
        for number in range(draw.randrange(30)):
            node.put(b"%d" % draw.randrange(5), b"%d" % number * draw.randrange(500))
            history[node.journal.lsn] = dict(node.values)
            node.clock.run(node.clock.now + draw.random() * 0.002)
        synced = node.journal.synced
        node.disk.lose_power()
        node.start()
        assert node.damage == ""
        assert node.journal.lsn >= synced
        assert node.values == history[node.journal.lsn]


def test_stalled_or_full_disk_delays_the_sync():
    node = Node()
    node.disk.stall(5.0)
    node.put(b"a", b"one")
    node.clock.run(4.9)
    assert node.journal.synced == 0
    node.clock.run(5.1)
    assert node.journal.synced == 1
    node = Node()
    node.disk.fill(5.0)
    node.put(b"a", b"one")
    node.clock.run(1.0)
    assert node.journal.failure == FULL
    node.clock.run(5.0)
    node.journal.retry()
    node.pump()
    node.clock.run(6.0)
    assert (node.journal.failure, node.journal.synced) == ("", 1)


def test_corruption_is_detected():
    damaged = 0
    for seed in range(20):
        node = Node(seed)
        for number in range(10):
            node.put(b"a", b"%d" % number * 1000)
            node.clock.run(node.clock.now + 1.0)
        before = node.values
        node.disk.rot()
        node.start()
        assert node.damage or node.values == before
        damaged += bool(node.damage)
    assert damaged >= 5


def test_cluster_recovers_from_a_power_cut():
    plan = """
        seed 1
        nodes 1 2 3
        heal 6
        0.0 start 1
        0.0 start 2
        0.0 start 3
        1.0 stall 2 1.0
        1.5 full 1 1.0
        2.0 unplug 1
        2.0 unplug 2
        2.0 unplug 3
        2.5 rot 3
        3.0 start 3
        3.5 start 1
        4.0 start 2
    """
    result = run(parse(plan))
    assert result.what == ""
    assert result.history.alive == (1, 2, 3)
