"""Client calls to the lock service of a single node."""

from __future__ import annotations

import pytest

from aisexec.services.base.deadlines import STALE_MAX
from aisexec.services.base.exit import ExitWait, Reason, Stage
from aisexec.services.data.lck.limits import LCK_CALLS_MAX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckMode, LckNotice, LckRequest, LckStatus
from tests.harness.shared.unit.lck import SECOND, LockClient, Node, outcomes


def test_uncollected_outcomes_are_limited_and_freed_on_disconnect() -> None:
    node = Node()
    one, other = LockClient(node, 1), LockClient(node, 2)
    assert one.lock(1).status == LckStatus.GRANTED
    for number in range(LCK_CALLS_MAX):
        assert other.lock(number).ticket
        node.pass_time(1.1)
    refused = other.lock(LCK_CALLS_MAX)
    assert (refused.error, refused.status) == (CsError.NO_RESOURCES, LckStatus.NO_MORE)
    node.lck.on_disconnected(other.client)
    node.deliver()
    assert not node.lck._requests._pending
    assert not len(node.lck._requests._tickets)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_granted", [False, True], ids=["waiting", "granted"])
def test_interrupted_calls_do_not_use_up_the_tickets(is_granted: bool) -> None:
    node = Node()
    one, other = LockClient(node, 1), LockClient(node, 2)
    for number in range(LCK_CALLS_MAX + 1):
        assert one.lock(number).status == LckStatus.GRANTED
        assert other.lock(number).ticket
        for client in (one, other) if is_granted else (other, one):
            client.call(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, number, 0)
    assert len(node.lck._requests._tickets) == 1


def test_granted_requests_leave_no_timeouts_behind() -> None:
    node = Node()
    clients = [LockClient(node, number, b"r%d" % number) for number in (1, 2)]
    for _ in range(STALE_MAX):
        for client in clients:
            assert client.lock(1, timeout=2**63 - 1).status == LckStatus.GRANTED
            client.call(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
    assert len(node.lck._requests._timeouts._heap) < 1.5 * STALE_MAX


def ask(program: LockClient, number: int, call: LckRequest = LckRequest.LOCK) -> None:
    """Request a lock without delivering the resulting multicast."""
    how = (1, number, 1 + program.client.id, 0, 1000 * SECOND, LckMode.EXCLUSIVE, 0)
    program.send(lck.LCK_LOCK_REQUEST, call, *how)


def test_request_cancelled_in_flight_leaves_no_holder() -> None:
    node = Node()
    program = LockClient(node, 1)
    ask(program, 1, LckRequest.LOCK_ASYNC)
    program.send(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
    node.context.answers.clear()
    node.deliver()
    assert outcomes(node) == [(1, LckStatus.NOT_QUEUED)]
    assert not node.lck._requests.has_holders
    assert not node.lck.table.locks


class PausedNode(Node):
    """A node that was paused for a minute and then processes a grant from before the pause."""

    def __init__(self) -> None:
        super().__init__()
        self.first, self.second = LockClient(self, 1), LockClient(self, 2)
        self.first.lock(1)
        ask(self.second, 1)
        self.deliver()
        self.context.answers.clear()
        self.first.send(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
        self.context.answers.clear()
        self.context.away_since = self.context.now
        self.context.now += 60
        self.deliver()


def claim(program: LockClient) -> None:
    (ticket,) = program.node.lck._requests._tickets.made_by(program.client.id)
    program.send(lck.LCK_WAIT_REQUEST, LckRequest.WAIT, ticket)


def test_stale_grant_is_withheld_until_the_lease_is_renewed() -> None:
    node = PausedNode()
    assert not node.lck._requests.holders
    node.context.away_since = None
    claim(node.second)
    node.pass_time(0.1)
    assert outcomes(node) == [(2, LckStatus.GRANTED)], "nobody has got it meanwhile"


def test_withheld_grant_that_was_dropped_is_requested_again() -> None:
    node = PausedNode()
    (key,) = node.lck.table.locks
    node.lck.table.unlock(key, 0)  # as if the other nodes had released it
    node.context.away_since = None
    claim(node.second)
    node.pass_time(0.1)
    assert outcomes(node) == [(2, LckStatus.GRANTED)]


class TestLeaving:
    """Clean shutdown of a node whose clients use locks."""

    def test_locks_are_handed_over_after_holders_release_them(self) -> None:
        node = Node()
        holder, other = LockClient(node, 1), LockClient(node, 2)
        holder.lock(1)
        ask(other, 1)
        node.deliver()
        node.context.answers.clear()
        assert node.lck.on_leaving()
        node.deliver()
        assert [(client, RESPONSE_HEADER.unpack(event).id) for client, event in node.context.events] == [
            (1, LckNotice.LOST)
        ]
        node.pass_time(0.5)
        assert list(node.lck.exit_waits(Stage.STOPPING)) == [ExitWait(Reason.LOCKS)]
        assert node.lck.table.locks, "nobody else gets it yet"
        holder.call(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
        assert not node.lck.table.locks, "the local waiter must not get the lock"
        node.pass_time(0.1)
        assert not list(node.lck.exit_waits(Stage.STOPPING))
        assert not node.lck.table.opens

    def test_unresponsive_holder_is_awaited_while_processes_are_being_stopped(self) -> None:
        node = Node()
        LockClient(node, 1).lock(1)
        node.lck.on_leaving()
        node.context.others_are_stopping_processes = True
        node.pass_time(20)
        assert node.lck.table.locks, "another service is still stopping processes"
        node.context.others_are_stopping_processes = False
        node.pass_time(0.1)
        assert not node.lck.table.locks

    def test_new_requests_are_refused(self) -> None:
        node = Node()
        program = LockClient(node, 1)
        node.lck.on_leaving()
        assert program.lock(1).error == CsError.TRY_AGAIN
