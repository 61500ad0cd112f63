"""Parts that have each made a queue of the same name meet in any order."""

import random

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgNotice, MsgOpenFlag
from tests.unit.services.msg.support import Node, Program, Ring, parted


class Meetings:
    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.nodes = [Node(nodeid) for nodeid in range(1, 4 + seed % 3)]
        self.programs = {node: Program(node) for node in self.nodes}
        self.sent = {node: set() for node in self.nodes}
        self.read = {node: set() for node in self.nodes}
        """What each has heard of, by way of any others."""
        self.announced = {}
        """For those that have it open: events that they have not read a message for."""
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
        for ring in parted(self.nodes, *parts):
            assert ring.agree(), self.steps
            for known in (self.sent, self.read):
                union = set().union(*(known[node] for node in ring.nodes))
                known.update({node: set(union) for node in ring.nodes})

    def put(self, node):
        data = b"%d" % len(self.steps)
        if self.programs[node].put(data) is CsError.OK:
            self.tell(self.sent, node, data)

    def get(self, node):
        error, data = self.programs[node].get()
        if error is CsError.OK:
            self.announced[node] -= 1
            node.ring.pass_time(0.01)
            self.tell(self.read, node, data)

    def tell(self, known, node, data):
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


@pytest.mark.parametrize("first", range(0, 120, 40))
def test_each_part_has_what_it_knows_to_be_unread(first):
    for seed in range(first, first + 40):
        meetings = Meetings(seed)
        for _ in range(40):
            meetings.step()
