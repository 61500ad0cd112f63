"""A node returns to many locks: the tables are merged in slices, and installed at the barrier."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.serials import Key
from aisexec.services.base.slices import Pace
from aisexec.services.data.lck.codec import pack_entry
from aisexec.services.data.lck.engine import Lck
from aisexec.services.data.lck.messages import Entry
from aisexec.services.data.lck.requests import WITHHELD_RETRY
from aisexec.services.data.lck.table import Lock, Owner
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.ledger.engine import NoLedger
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layouts import lck
from tests.harness.function_calls import function_calls
from tests.harness.shared.unit.lck import LockClient, Node
from tests.unit.services.data.lck.support import PR
from tests.unit.services.support import StageContext

PAUSE = 0.001


class Ring:
    """The lock services of nodes 1 to 3. Node 3 has been away while node 1 took shared locks."""

    def __init__(self, locks, names, *, budget=500):
        self.nodes = {}
        for nodeid in (1, 2, 3):
            context = StageContext(nodeid)
            context.room = 10**9
            context.slices.pace = Pace(budget=budget, pause=PAUSE, background_pause=PAUSE)
            self.nodes[nodeid] = Lck(context, NoLedger(context, FenceMonitor(context)))
        self.seq = 0
        self.synchronise((1, 2))
        self.take(locks, names, holder=1, known_to=(1, 2))

    def take(self, locks, names, *, holder, known_to):
        for nodeid in known_to:
            table = self.nodes[nodeid].table
            table.is_granting = True
            for serial in range(locks):
                name, key = b"%d" % (serial % names), Key(holder, serial)
                table.open(name, key, create=True)
                table.request(name, Lock(key, key, Owner(holder, 1, 1), 7, PR, 0, 5))
            table.take_outcomes()

    def step(self, function, *arguments):
        return function(*arguments)

    def begin(self, *sides):
        """Form one ring of the members of `sides`."""
        self.seq += 4
        self.members = tuple(sorted(nodeid for side in sides for nodeid in side))
        self.sending, ring = list(self.members), RingId(1, self.seq)
        for side in sides:
            for nodeid in side:
                node = self.nodes[nodeid]
                node.context.aisexec_members = frozenset(self.members)
                node.on_configuration(Configuration(False, self.members, (), (), ring))
                self.step(node.sync_init, side, self.members, ring)

    def rotate(self):
        """Pass the token round once, and let each node run one slice."""
        for nodeid in self.members:
            node = self.nodes[nodeid]
            if nodeid in self.sending and self.step(node.sync_process):
                self.sending.remove(nodeid)
            while node.context.sent:
                message = node.context.sent.pop(0)
                for receiver in map(self.nodes.get, self.members):
                    handler = receiver.messages()[EXEC_HEADER.unpack(message).id & 0xFFFF].handler
                    self.step(handler, nodeid, message)
            self.step(node.context.pass_time, PAUSE * 1.001)

    def synchronise(self, *sides):
        self.begin(*sides)
        while self.sending:
            self.rotate()
        self.activate()

    def activate(self):
        for nodeid in self.members:
            self.step(self.nodes[nodeid].sync_activate)
        while not all(self.nodes[nodeid].context.slices.is_idle for nodeid in self.members):
            self.rotate()

    def tables(self):
        return [
            [pack_entry(Entry(resource.name, lock.opened, lock)) for resource, lock in node.table]
            for node in self.nodes.values()
        ]


def test_returning_node_takes_all_names_whatever_its_limit():
    ring = Ring(20, 10)
    for nodeid in 1, 2:
        for serial in range(30):
            ring.nodes[nodeid].table.open(b"idle %d" % serial, Key(2, serial), create=True)
    requests = ring.nodes[3]._requests
    requests.limits = requests.limits._replace(resources=5)
    ring.synchronise((1, 2), (3,))
    assert {(len(node.table.resources), node.table.in_use) for node in ring.nodes.values()} == {(40, 10)}


def longest_step(locks, names):
    """Return the function calls of the longest step in the return of node 3."""
    ring, counts = Ring(locks, names), []

    def counted(function, *arguments):
        with function_calls("aisexec") as calls:
            result = function(*arguments)
        counts.append(calls.total())
        return result

    ring.step = counted
    ring.synchronise((1, 2), (3,))
    assert [len(node.table.locks) for node in ring.nodes.values()] == [locks] * 3
    return max(counts)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("locks_per_name", [4, 10**6], ids=["many names", "one name"])
def test_longest_step_does_not_grow_with_the_table(locks_per_name):
    small, large = (longest_step(locks, max(1, locks // locks_per_name)) for locks in (1000, 2500))
    assert large < 1.2 * small


def test_node_that_returns_during_the_sweep_gets_none_of_the_expired_locks():
    ring = Ring(3, 3, budget=20)
    ring.take(200, 50, holder=4, known_to=(1, 2))
    ring.begin((1, 2))
    while ring.sending:
        ring.rotate()
    for nodeid in ring.members:
        ring.nodes[nodeid].sync_activate()  # without a quorum provider, this expires node 4
    assert len(ring.nodes[1].table.locks) > 100
    ring.synchronise((1, 2), (3,))
    assert [len(table) for table in ring.tables()] == [3] * 3


def test_synchronisation_that_is_aborted_at_any_step_leaves_the_old_tables():
    ring = Ring(12, 5, budget=20)
    ring.take(5, 9, holder=3, known_to=(3,))
    before, rotations = ring.tables(), 0
    while ring.sending or not rotations:
        rotations += 1
        ring.begin((1, 2), (3,))
        for _ in range(rotations):
            ring.rotate()
        for node in ring.nodes.values():
            node.sync_abort()
            node.context.pass_time(1.0)
            assert node.context.slices.is_idle
        assert ring.tables() == before
    assert rotations > 10
    ring.synchronise((1, 2), (3,))
    assert [len(table) for table in ring.tables()] == [17] * 3


def test_reload_during_the_merge_gives_all_members_the_same_table():
    """The reload is delivered when only some members have begun their merge."""
    ring = Ring(0, 1, budget=20)
    ring.take(1, 1, holder=3, known_to=(1, 2, 3))
    ring.take(5, 1, holder=3, known_to=(3,))
    for nodeid in (1, 2):
        ring.nodes[nodeid]._quorate_ring = 4
    ring.begin((1, 2), (3,))
    ring.rotate()
    ring.sending.remove(2)  # it has sent its announcement, and is slow from now on
    while ring.sending:
        ring.rotate()
    ring.sending.append(2)
    for node in ring.nodes.values():
        old = node.context.options
        node.context.options = replace(old, quorum=replace(old.quorum, two_node=True))
        node.on_reconfigured(old, node.context.options)
    while ring.sending:
        ring.rotate()
    ring.activate()
    assert [len(table) for table in ring.tables()] == [5] * 3


def test_grant_from_another_table_is_given_back_and_requested_again():
    """Its token dates from the break of the ring, and is lower than that of a holder in between."""
    node = Node()
    holder, waiter = LockClient(node, 1), LockClient(node, 2)
    between = holder.lock(1).number
    ticket = waiter.lock(1).ticket
    table, requests = node.lck.table, node.lck._requests
    before = requests.pending_numbers()
    table.unlock(next(iter(table.resources[b"r"].held)), 0)
    ((granted, _),) = table.take_outcomes()
    granted.number = between - 1
    requests.repeat_changed(before)
    requests.reconcile()
    assert ticket not in requests.holders
    for _ in range(2):
        node.pass_time(WITHHELD_RETRY)
    answer = waiter.call(lck.LCK_WAIT_REQUEST, lck.LckRequest.WAIT, ticket)
    assert lck.LCK_LOCK_RESPONSE.unpack(answer).number > between
