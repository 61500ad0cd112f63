"""Random partitions and merges in which only an up-to-date node makes changes, so that none may be lost."""

import random

import pytest

from aisexec.services.data.ckpt.merge import Group, merge
from aisexec.services.data.ckpt.messages import COMPLETE, DURABLE, NO_CHECKPOINT, CheckpointId, Head
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.sa import TIME_END
from tests.unit.services.data.ckpt.support import ATTRIBUTES, CkptNode, Program, Ring

pytestmark = pytest.mark.tier("test")

LASTING = ATTRIBUTES._replace(retention_duration=TIME_END)


class Merges:
    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.nodes = [CkptNode(nodeid, 10.0) for nodeid in range(1, 3 + seed % 3)]
        self.provided = seed % 2
        self.programs = {node: Program(None, node) for node in self.nodes}
        self.opened = {node: [] for node in self.nodes}
        self.values = [None]
        """The expected value after each change. None means that the checkpoint does not exist."""
        self.knows = dict.fromkeys(self.nodes, 0)
        self.steps = []
        self.form([self.nodes])

    def form(self, parts):
        self.steps.append([[node.nodeid for node in partition] for partition in parts])
        for partition in parts:
            quorate = self.provided and 2 * len(partition) > len(self.nodes)
            ring = Ring(*partition, seq=4 * len(self.steps), quorate=bool(quorate))
            ring.run()
            self.knows.update(dict.fromkeys(partition, max(self.knows[node] for node in partition)))
            for node in partition:
                self.programs[node].ring = ring

    def step(self):
        for node in self.nodes:
            node.context.now += 0.01
        acts = self.partition, self.partition, self.write, self.unlink, self.open, self.close
        act = self.chance.choice(acts)
        act(self.chance.choice(self.nodes))
        for node in self.nodes:
            named = node.ckpt.registry.table.named(b"c")
            found = named and bytes(named.sections[b"s"].data)
            assert found == self.values[self.knows[node]], (node.nodeid, self.steps)

    def partition(self, _):
        side = {node: self.chance.randrange(3) for node in self.nodes}
        self.form([partition for number in range(3) if (partition := [n for n in side if side[n] == number])])

    def knows_all(self, node):
        return self.knows[node] == len(self.values) - 1

    def write(self, node):
        if self.knows_all(node):
            program, data = self.programs[node], b"%d" % len(self.values)
            number = program.open(b"c", attributes=LASTING)
            program.create(number, b"s")
            assert program.overwrite(number, b"s", data) is CsError.OK
            program.close(number)
            self.changed(node, data)

    def unlink(self, node):
        if self.knows_all(node) and self.programs[node].unlink(b"c") is CsError.OK:
            self.changed(node, None)

    def changed(self, node, value):
        self.steps.append((node.nodeid, value))
        self.knows.update(dict.fromkeys(self.programs[node].ring.nodes, len(self.values)))
        self.values.append(value)

    def open(self, node):
        if self.values[self.knows[node]]:
            self.steps.append((node.nodeid, "open"))
            self.opened[node].append(self.programs[node].open(b"c", attributes=LASTING))

    def close(self, node):
        if self.opened[node]:
            self.steps.append((node.nodeid, "close"))
            self.programs[node].close(self.opened[node].pop())


@pytest.mark.tier("all")
@pytest.mark.parametrize("first", range(0, 60, 30))
def test_each_partition_has_the_last_change_that_reached_it(first):
    for seed in range(first, first + 30):
        merges = Merges(seed)
        for _ in range(50):
            merges.step()


def having(nodeid, flags, version):
    head = Head(CheckpointId(1, 1), flags, NO_CHECKPOINT, 5, 0, -1.0, 0, 0, LASTING, b"c", version)
    return Group((nodeid,), [head])


@pytest.mark.parametrize(("flags", "settled"), [(DURABLE, 0), (0, 7)])
def test_losing_durable_change_of_an_absent_node_stays_out_of_the_version(flags, settled):
    """Otherwise node 2, which made the change, would acknowledge it on its return."""
    groups = [having(1, COMPLETE | flags, {1: 9}), having(3, COMPLETE | flags, {1: 1, 2: 7, 3: 8})]
    (kept,) = merge(groups, {}, {1: 10, 3: 10}).kept
    assert kept.nodes == {1}
    assert (kept.version.get(2, 0), kept.version[3]) == (settled, 8)
