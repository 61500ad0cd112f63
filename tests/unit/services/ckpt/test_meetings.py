"""Parts of a cluster meet in any order, and only who knows all changes makes one: so none is lost."""

import random

import pytest

from aisexec.services.ckpt.heads import DURABLE, NOBODY, WHOLE, Head
from aisexec.services.ckpt.merge import Group, Rules, merge
from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.sync import NOTHING, Standing, pack_digest, unpack_digest
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.sa import TIME_END
from tests.unit.services.ckpt.support import ATTRIBUTES, CkptNode, Program, Ring

LASTING = ATTRIBUTES._replace(retention_duration=TIME_END)


class Meetings:
    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.nodes = [CkptNode(nodeid, 10.0) for nodeid in range(1, 3 + seed % 3)]
        self.provided = seed % 2
        self.programs = {node: Program(None, node) for node in self.nodes}
        self.opened = {node: [] for node in self.nodes}
        self.values = [None]
        """After each change; None: there is no such checkpoint."""
        self.knows = dict.fromkeys(self.nodes, 0)
        self.steps = []
        self.form([self.nodes])

    def form(self, parts):
        self.steps.append([[node.nodeid for node in part] for part in parts])
        for part in parts:
            quorate = self.provided and 2 * len(part) > len(self.nodes)
            ring = Ring(*part, seq=4 * len(self.steps), quorate=bool(quorate))
            ring.run()
            self.knows.update(dict.fromkeys(part, max(self.knows[node] for node in part)))
            for node in part:
                self.programs[node].ring = ring

    def step(self):
        for node in self.nodes:
            node.context.now += 0.01
        act = self.chance.choice((self.part, self.part, self.write, self.unlink, self.open, self.close))
        act(self.chance.choice(self.nodes))
        for node in self.nodes:
            named = node.ckpt.registry.table.named(b"c")
            found = named and bytes(named.sections[b"s"].data)
            assert found == self.values[self.knows[node]], (node.nodeid, self.steps)

    def part(self, _):
        side = {node: self.chance.randrange(3) for node in self.nodes}
        self.form([part for number in range(3) if (part := [n for n in side if side[n] == number])])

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


@pytest.mark.parametrize("first", range(0, 60, 30))
def test_each_part_has_the_last_change_that_it_has_heard_of(first):
    for seed in range(first, first + 30):
        meetings = Meetings(seed)
        for _ in range(50):
            meetings.step()


def having(nodeid, flags, version):
    head = Head(CheckpointId(1, 1), flags, NOBODY, 5, 0, -1.0, 0, 0, LASTING, b"c", version)
    return Group((nodeid,), [head])


@pytest.mark.parametrize(
    ("flags", "rules", "settled"),
    [(DURABLE, Rules.DELETIONS_FIRST, 0), (DURABLE, Rules.QUORUM, 7), (0, Rules.DELETIONS_FIRST, 7)],
)
def test_a_durable_change_that_loses_is_not_settled_while_its_node_is_away(flags, rules, settled):
    """Node 2 has made it, and would answer its program."""
    groups = [having(1, WHOLE | flags, {1: 9}), having(3, WHOLE | flags, {1: 1, 2: 7, 3: 8})]
    (kept,) = merge(groups, {}, {1: 10, 3: 10}, rules).kept
    assert kept.nodes == {1}
    assert (kept.version.get(2, 0), kept.version[3]) == (settled, 8)


def test_who_names_no_rules_has_those_of_before():
    packed = pack_digest(NOTHING._replace(standing=Standing(True, bytes(16))))
    assert unpack_digest(packed).rules is Rules.DELETIONS_FIRST
    assert unpack_digest(packed[:-1]).rules is Rules.QUORUM
    assert unpack_digest(packed[:-1] + b"\xff").rules is max(Rules)
