"""Quarantine: node 1 loses node 2, which may have granted itself a request delivered after the ring broke."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.lease_length import STOPPING
from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.base.exchange import Origin, State, Version, pack_state
from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.data.lck.codec import Function, encode
from aisexec.services.data.lck.messages import SERVICE, Entry, LockRequest, Open
from aisexec.services.data.lck.quarantine import Quarantine
from aisexec.services.ledger.engine import NoLedger
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckNotice, LckRequest, LckStatus
from tests.unit.services.data.lck.support import EX, Locks
from tests.unit.services.data.lck.test_requests import SECOND, LockClient, Node, outcomes

AHEAD = 3600 * SECOND
"""How far the clock of node 2 is ahead, in nanoseconds."""


class LeaseOnlyLedger(NoLedger):
    """A ledger that always has quorum, and releases a lost node one lease after the ring has ended."""

    has_provider = True
    members = frozenset({1})

    def is_released(self, nodeid, use):
        return self.context.now >= self.context.ring_ended_at + self.lease + STOPPING

    def await_nodes(self, use, nodes):
        if nodes:
            self.context.call_later(self.lease + STOPPING + 0.001, self._subscribers[0])


class Survivor(Node):
    def __init__(self, flags):
        super().__init__(LeaseOnlyLedger)
        context = self.context
        context.options = replace(context.options, votequorum=True, quorum=QuorumOptions(expected_votes=1))
        context.quorate = True
        self.ring(8, (1, 2))
        self.receives(encode(Open(0, b"r", 1, create=True)))
        self.program = LockClient(self, 1)
        context.ring_ended_at = context.now
        self.lck.on_configuration(Configuration(True, (1,), (2,), (), RingId(1, 12)))
        self.receives(encode(LockRequest(AHEAD, b"r", 2, 1, 1, 1, 0, 7, LckMode.EXCLUSIVE, flags)))
        self.ring(12, (1,))

    def receives(self, message):
        self.lck.messages()[EXEC_HEADER.unpack(message).id & 0xFFFF].handler(2, message)

    def ring(self, seq, members):
        self.context.members, self.context.aisexec_members = members, frozenset(members)
        self.lck.on_configuration(Configuration(False, members, (), (), RingId(1, seq)))
        self.lck.sync_init((1,), members, RingId(1, seq))
        if 2 in members:
            self.receives(pack_state(exec_id(SERVICE, Function.STATE), State(seq, 0, 0, Origin(0, 2))))
        while not self.lck.sync_process():
            self.deliver()
        self.deliver()
        self.lck.sync_activate()
        self.lck.on_synchronised()
        self.deliver()

    def asks(self, flags=0):
        how = (1, 1, 1, 0, 100 * SECOND, LckMode.EXCLUSIVE, flags)
        self.program.call(lck.LCK_LOCK_REQUEST, LckRequest.LOCK_ASYNC, *how)

    def waits(self, seconds):
        for _ in range(int(seconds * 20)):
            self.pass_time(0.05)


@pytest.mark.parametrize("flags", [0, LckFlag.NO_QUEUE])
def test_grant_waits_for_the_lost_nodes_lease_and_has_a_higher_token(flags):
    node = Survivor(flags)
    node.asks()
    node.waits(8.0)
    assert not node.context.events
    node.waits(1.0)
    ((_, event),) = node.context.events
    granted = lck.LCK_GRANTED_NOTICE.unpack(event)
    assert granted.status == LckStatus.GRANTED
    assert granted.number > AHEAD // 1000


def test_request_cancelled_during_quarantine_is_answered():
    node = Survivor(0)
    node.asks()
    node.program.call(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
    node.waits(0.1)
    assert outcomes(node) == [(1, LckStatus.NOT_QUEUED)]


def test_withheld_grant_does_not_become_an_orphan():
    node = Survivor(0)
    node.asks(LckFlag.ORPHAN)
    node.lck.on_disconnected(node.program.client)
    node.waits(10.0)
    assert not node.lck.table.locks


def test_late_holder_is_notified_of_waiters():
    node = Survivor(0)
    node.asks(LckFlag.NOTIFY_HOLDER)
    LockClient(node, 2).lock(1, 100 * SECOND)
    node.waits(10.0)
    notices = [RESPONSE_HEADER.unpack(event).id for _, event in node.context.events]
    assert notices == [LckNotice.GRANTED, LckNotice.WAITED_FOR]


def test_rejected_request_is_included_in_the_state_exchange():
    node = Survivor(LckFlag.NO_QUEUE)
    assert not node.lck.table.locks
    assert [entry.lock.key for entry in node.lck._entries() if entry.lock] == [(2, 2)]


def after_dropping_the_lock_of_node_2(present):
    """Return the table, its quarantine, and node 1's lock, which a merge has preferred to that of node 2."""
    theirs, ours = Locks(1, 2).ask(2, EX), Locks(1, 2)
    lock = ours.ask(1, EX)
    ours.table.present = frozenset(present)
    quarantine = Quarantine(ours.table)
    quarantine.on_merge([Version(4, frozenset(present - {1}), [Entry(b"r", theirs.opened, theirs)])])
    quarantine.on_synchronised(0.0)
    return ours.table, quarantine, lock


def test_dropped_lock_of_an_absent_node_is_passed_on_as_a_request():
    _, quarantine, lock = after_dropping_the_lock_of_node_2({1, 3})
    assert quarantine.withholds(lock, 2 * STOPPING)
    assert [(one.lock.key.nodeid, one.lock.number) for one in quarantine.extra_entries({1, 3})] == [(2, 0)]


@pytest.mark.parametrize("was_told", [False, True])
def test_dropped_lock_stays_in_doubt_if_its_node_is_lost_before_it_has_installed_the_merge(was_told):
    table, quarantine, lock = after_dropping_the_lock_of_node_2({1, 2})
    if was_told:
        quarantine.on_all_synchronised()
    assert len(list(quarantine.extra_entries({1}))) == (not was_told)
    table.present = frozenset({1})
    quarantine.on_nodes_lost({2})
    assert quarantine.withholds(lock, 2 * STOPPING) is not was_told
