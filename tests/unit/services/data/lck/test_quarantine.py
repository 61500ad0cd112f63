"""Held-back grants. Node 1 loses node 2, which may have granted itself a request after the ring broke."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.lease_length import STOPPING
from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.base.exchange import Origin, State, pack_state
from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.data.lck.codec import Function, encode
from aisexec.services.data.lck.messages import SERVICE, LockRequest, Open
from aisexec.services.data.lck.quarantine import Quarantine
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import NoLedger
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckNotice, LckRequest, LckStatus
from tests.harness.shared.unit.lck import SECOND, LockClient, Node, outcomes
from tests.unit.services.data.lck.support import EX, PR, Locks

AHEAD = 3600 * SECOND
"""How far the clock of node 2 is ahead, in nanoseconds."""


class LeaseOnlyLedger(NoLedger):
    """A ledger that always has a term, and releases a lost node one lease after the ring has ended."""

    has_provider = True
    members = frozenset({1})

    def all_report(self, members):
        return True

    def lose_node(self):
        self.decision = self.decision._replace(clear=Use.NONE)
        self.context.call_later(self.decision.lease + STOPPING, self._update)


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
        self.ledger.lose_node()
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
            announcement = pack_state(exec_id(SERVICE, Function.STATE), State(seq, 0, 0, Origin(0, 2)))
            self.receives(announcement)
            self.receives(announcement)  # the end of its entries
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


def test_request_cancelled_during_the_wait_is_answered():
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


def test_grant_is_withheld_while_a_client_whose_lock_a_merge_has_dropped_is_stopping():
    ours = Locks(1, 2)
    lock = ours.ask(1, EX)
    quarantine = Quarantine(ours.table)
    quarantine.on_merge([b"r"])
    quarantine.on_synchronised(10.0)
    assert quarantine.stops_at == 10.0 + STOPPING
    assert [quarantine.withholds(lock, 10.0 + part * STOPPING) for part in (0.9, 1)] == [True, False]


@pytest.mark.parametrize(
    ("reports", "granted"),
    [([], []), ([False], [PR]), ([True], [PR, EX]), ([True, False], [PR, EX])],
    ids=["none", "shared", "exclusive", "both"],
)
def test_restricted_table_grants_only_what_a_member_has_reported(reports, granted):
    def is_granted(mode):
        locks = Locks(1)
        locks.table.reported = {}
        locks.table.set_granting(1, allowed=True, own=True, upgrades=False)
        lock = locks.ask(1, mode)
        locks.table.report([(b"r", is_exclusive) for is_exclusive in reports], 2)
        return lock.number

    assert list(filter(is_granted, (PR, EX))) == granted
