"""Node 1 loses node 2, which may have granted itself what node 1 has got only when the ring was broken."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.services.exchange import Origin, State, pack_state
from aisexec.services.lck.messages import LCK_WANTED, SERVICE, Function, LckWanted, pack_op
from aisexec.services.messages import EXEC_HEADER, exec_id
from aisexec.services.votequorum.options import QuorumOptions
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckNotice, LckRequest, LckStatus
from tests.unit.services.lck.test_requests import SECOND, Node, Program, outcomes

AHEAD = 3600 * SECOND
"""The clock of node 2."""


class Survivor(Node):
    def __init__(self, flags):
        super().__init__()
        context = self.context
        context.options = replace(context.options, votequorum=True, quorum=QuorumOptions(expected_votes=1))
        context.quorate = True
        self.ring(8, (1, 2))
        self.hears(pack_op(Function.OPEN, 0, name=b"r", serial=1, detail=1))
        self.program = Program(self, 1)
        context.ring_ended_at = context.now
        self.lck.configuration(Configuration(True, (1,), (2,), (), RingId(1, 12)))
        wanted = LCK_WANTED.pack(LckWanted(1, 1, 1, 0, 7, LckMode.EXCLUSIVE, flags, False))
        self.hears(pack_op(Function.REQUEST, AHEAD, name=b"r", serial=2, wanted=wanted))
        self.ring(12, (1,))

    def hears(self, message):
        self.lck.messages()[EXEC_HEADER.unpack(message).id & 0xFFFF].handler(2, message)

    def ring(self, seq, members):
        self.context.members, self.context.aisexec_members = members, frozenset(members)
        self.lck.configuration(Configuration(False, members, (), (), RingId(1, seq)))
        self.lck.sync_init((1,), members, RingId(1, seq))
        if 2 in members:
            self.hears(pack_state(exec_id(SERVICE, Function.STATE), State(seq, 0, 0, Origin(0, 2))))
        while not self.lck.sync_process():
            self.hear()
        self.hear()
        self.lck.sync_activate()
        self.lck.synchronised()
        self.hear()

    def asks(self, flags=0):
        how = (1, 1, 1, 0, 100 * SECOND, LckMode.EXCLUSIVE, flags)
        self.program.call(lck.LCK_LOCK_REQUEST, LckRequest.LOCK_ASYNC, *how)

    def waits(self, seconds):
        for _ in range(int(seconds * 20)):
            self.pass_time(0.05)


@pytest.mark.parametrize("flags", [0, LckFlag.NO_QUEUE])
def test_its_lease_is_waited_for_and_its_number_is_passed(flags):
    node = Survivor(flags)
    node.asks()
    node.waits(8.0)
    assert not node.context.events
    node.waits(1.0)
    ((_, event),) = node.context.events
    granted = lck.LCK_GRANTED_NOTICE.unpack(event)
    assert granted.status == LckStatus.GRANTED
    assert granted.number > AHEAD // 1000


def test_what_is_taken_back_meanwhile_is_answered():
    node = Survivor(0)
    node.asks()
    node.program.call(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
    node.waits(0.1)
    assert outcomes(node) == [(1, LckStatus.NOT_QUEUED)]


def test_a_lock_of_which_its_program_never_heard_is_not_left_behind():
    node = Survivor(0)
    node.asks(LckFlag.ORPHAN)
    node.lck.disconnected(node.program.client)
    node.waits(10.0)
    assert not node.lck.table.locks


def test_who_gets_it_late_hears_who_waits():
    node = Survivor(0)
    node.asks(LckFlag.TELL)
    Program(node, 2).lock(1, 100 * SECOND)
    node.waits(10.0)
    notices = [RESPONSE_HEADER.unpack(event).id for _, event in node.context.events]
    assert notices == [LckNotice.GRANTED, LckNotice.WAITED_FOR]


def test_a_node_that_joins_meanwhile_hears_of_a_request_that_was_refused():
    node = Survivor(LckFlag.NO_QUEUE)
    assert not node.lck.table.locks
    assert [entry.lock.key for entry in node.lck._entries() if entry.lock] == [(2, 2)]
