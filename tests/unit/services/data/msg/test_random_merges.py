"""Partitions that each created a queue of the same name merge in random order."""

import random

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgNotice, MsgOpenFlag
from tests.unit.services.data.msg.support import FakeClient, Node, Ring, split

pytestmark = pytest.mark.tier("test")


class RandomMerges:
    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.nodes = [Node(nodeid) for nodeid in range(1, 4 + seed % 3)]
        self.programs = {node: FakeClient(node) for node in self.nodes}
        self.sent = {node: set() for node in self.nodes}
        self.read = {node: set() for node in self.nodes}
        """The reads that each node knows of, directly or through merges."""
        self.announced = {}
        """For each node with an open queue, the notifications that no read has followed yet."""
        self.steps = []
        for node in self.nodes:
            Ring(node)

    def step(self):
        for node in self.nodes:
            node.context.pass_time(0.01)
        act = self.chance.choice((self.part, self.part, self.put, self.put, self.get, self.open_or_close))
        act(self.chance.choice(self.nodes))
        self.check()

    def part(self, _):
        side = {node.nodeid: self.chance.randrange(3) for node in self.nodes}
        parts = [part for number in range(3) if (part := [n for n in side if side[n] == number])]
        self.steps.append(parts)
        for ring in split(self.nodes, *parts):
            assert ring.agree(), self.steps
            for known in (self.sent, self.read):
                union = set().union(*(known[node] for node in ring.nodes))
                known.update({node: set(union) for node in ring.nodes})

    def put(self, node):
        data = b"%d" % len(self.steps)
        if self.programs[node].put(data) is CsError.OK:
            self.record(self.sent, node, data)

    def get(self, node):
        error, data = self.programs[node].get()
        if error is CsError.OK:
            self.announced[node] -= 1
            node.ring.pass_time(0.01)
            self.record(self.read, node, data)

    def record(self, known, node, data):
        self.steps.append(("sent" if known is self.sent else "read", node.nodeid, data))
        for member in node.ring.nodes:
            known[member].add(data)

    def open_or_close(self, node):
        if self.announced.pop(node, None) is not None:
            self.steps.append(("close", node.nodeid))
            self.programs[node].close()
        elif self.programs[node].open(flags=MsgOpenFlag.CREATE | MsgOpenFlag.RECEIVE_CALLBACK) is CsError.OK:
            self.steps.append(("open", node.nodeid))
            self.announced[node] = 0

    def check(self):
        for node in self.nodes:
            queue = node.msg.table.names.get(b"q")
            waiting = node.waiting() if queue else []
            assert sorted(waiting) == sorted(self.sent[node] - self.read[node]), self.steps
            if node in self.announced:
                self.announced[node] += len(self.programs[node].notices(MsgNotice.RECEIVED))
                if queue.opener and queue.opener.key.nodeid == node.nodeid:
                    assert self.announced[node] >= len(waiting), f"not announced: {self.steps}"
            node.context.events.clear()


@pytest.mark.tier("all")
@pytest.mark.parametrize("first", range(0, 120, 40))
def test_each_partition_holds_exactly_the_messages_it_knows_as_unread(first):
    for seed in range(first, first + 40):
        merges = RandomMerges(seed)
        for _ in range(40):
            merges.step()
