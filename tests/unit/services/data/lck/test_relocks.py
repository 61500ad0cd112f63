"""The fast path for clients that release a lock and take it again at once."""

from __future__ import annotations

import random
from typing import Any

import pytest

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.data.lck import engine
from aisexec.services.data.lck.codec import Function
from aisexec.services.data.lck.limits import LCK_NUMBERS
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckNotice, LckRequest, LckStatus
from tests.harness.shared.unit.lck import SECOND, LockClient, Node
from tests.twins.relocks import RelockRequests as Twin


@pytest.fixture(params=["compiled", "plain"])
def node(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Node:
    if request.param == "plain":
        monkeypatch.setattr(engine, "RelockRequests", Twin)
    return Node()


class Caller(LockClient):
    """A client whose multicasts stay undelivered until the test delivers them."""

    def take(self, number: int, mode: int = LckMode.EXCLUSIVE, flags: int = 0, thread: int = 1) -> None:
        how = (1, number, thread, 0, SECOND, mode, flags)
        self.send(lck.LCK_LOCK_REQUEST, LckRequest.LOCK, *how)

    def give(self, number: int) -> None:
        self.send(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, number, 0)

    def answer(self) -> lck.LckLockResponse:
        return lck.LCK_LOCK_RESPONSE.unpack(self.node.context.answers.pop()[1])


def sent_functions(node: Node) -> list[int]:
    return [EXEC_HEADER.unpack(message).id & 0xFFFF for message in node.context.sent]


def holder(node: Node) -> Caller:
    program = Caller(node, 1)
    program.take(1)
    node.deliver()
    return program


def test_relock_sends_no_messages(node: Node) -> None:
    program = holder(node)
    numbers = [program.answer().number]
    for number in range(2, 20):
        program.give(number - 1)
        assert sent_functions(node) == [Function.UNLOCK]
        program.take(number)
        assert sent_functions(node) == []
        answer = program.answer()
        assert answer.status == LckStatus.GRANTED
        numbers.append(answer.number)
    program.give(19)
    node.deliver()
    other = Caller(node, 2)
    other.take(1)
    node.deliver()
    numbers.append(other.answer().number)
    assert numbers == sorted(set(numbers)), "each is higher than all before"


def test_timed_attempt_uses_the_fast_path(node: Node) -> None:
    program = holder(node)
    program.give(1)
    program.take(2, flags=LckFlag.NO_QUEUE | LckFlag.TIMED)
    assert sent_functions(node) == []
    assert program.answer().status == LckStatus.GRANTED


def test_only_a_timed_attempt_is_answered_while_the_ring_delivers_nothing(node: Node) -> None:
    timed, plain = Caller(node, 1), Caller(node, 2)
    timed.take(1, flags=LckFlag.NO_QUEUE | LckFlag.TIMED)
    node.context.pass_time(2)
    assert timed.answer().error == CsError.TIMEOUT
    plain.take(1, flags=LckFlag.NO_QUEUE)
    node.context.pass_time(2)
    assert not node.context.answers
    node.deliver()
    assert plain.answer().status == LckStatus.GRANTED
    assert not node.context.answers


def test_delivered_unlock_cannot_be_cancelled(node: Node) -> None:
    program = holder(node)
    program.give(1)
    node.deliver()
    program.take(2)
    assert sent_functions(node) == [Function.REQUEST]


def test_waiting_request_disables_the_fast_path(node: Node) -> None:
    program, other = holder(node), Caller(node, 2)
    other.take(1)
    node.deliver()
    program.give(1)
    program.take(2)
    assert sent_functions(node) == [Function.UNLOCK, Function.REQUEST]


def test_expired_lease_disables_the_fast_path(node: Node) -> None:
    program = holder(node)
    program.give(1)
    node.context.away_since = node.context.now
    node.context.pass_time(60)
    program.take(2)
    assert sent_functions(node)[-1] == Function.REQUEST


def test_relock_restarts_a_lease_timer_that_has_found_no_holder(node: Node) -> None:
    program = holder(node)
    node.context.away_since = node.context.now
    program.give(1)
    node.context.pass_time(1.0)
    assert not node.lck._lease.is_running
    program.take(2)
    assert program.answer().status == LckStatus.GRANTED
    for _ in range(60):
        node.context.pass_time(1.0)
    notices = [lck.LCK_LOST_NOTICE.unpack(event) for _, event in node.context.events]
    assert [(notice.id, notice.lock) for notice in notices] == [(LckNotice.LOST, 2)]


def test_fencing_tokens_increase_across_resources(node: Node) -> None:
    program, other = holder(node), Caller(node, 2, b"another")
    other.take(1)
    node.deliver()
    last = other.answer().number
    program.give(1)
    program.take(2)
    node.deliver()
    assert program.answer().number > last


def test_waiter_on_another_resource_disables_the_fast_path(node: Node) -> None:
    for other in (Caller(node, 2, b"another"), Caller(node, 3, b"another")):
        other.take(1)
    node.deliver()
    program = holder(node)
    program.give(1)
    program.take(2)
    assert sent_functions(node) == [Function.UNLOCK, Function.REQUEST]


def test_undelivered_messages_disable_the_fast_path(node: Node) -> None:
    program = holder(node)
    node.context.is_up_to_date = False
    program.give(1)
    program.take(2)
    assert sent_functions(node) == [Function.UNLOCK, Function.REQUEST]


def test_fast_path_ends_when_the_reserved_tokens_run_out(node: Node) -> None:
    program = holder(node)
    for number in range(2, LCK_NUMBERS + 1):
        program.give(number - 1)
        program.take(number)
    assert sent_functions(node) == []
    program.give(LCK_NUMBERS)
    program.take(LCK_NUMBERS + 1)
    assert sent_functions(node) == [Function.UNLOCK, Function.REQUEST]


@pytest.mark.parametrize(
    "other",
    [{"mode": LckMode.SHARED}, {"flags": LckFlag.ORPHAN}, {"flags": LckFlag.NOTIFY_HOLDER}, {"thread": 2}],
)
def test_different_mode_flags_or_thread_disable_the_fast_path(node: Node, other: dict[str, int]) -> None:
    program = holder(node)
    program.give(1)
    program.take(2, **other)
    assert sent_functions(node) == [Function.UNLOCK, Function.REQUEST]


def random_run(seed: int) -> list[object]:
    """Run random calls of two clients; return all multicasts, responses, events and counters."""
    draw = random.Random(seed)
    node = Node()
    sessions = [Caller(node, 1), Caller(node, 2)]
    received: list[object] = []
    for number in range(2, 300):
        program = draw.choice((sessions[0], sessions[0], sessions[0], sessions[1]))
        flags, mode = draw.choice((0, 0, 0, 0, 1, 2, 128, 4)), draw.choice((1, 2, 2, 2, 3))
        what: Any = draw.random()
        if what < 0.4:
            thread = draw.choice((1, 1, 1, 2))
            program.take(number - draw.choice((0, 0, 0, 1)), mode, flags, thread)
        elif what < 0.9:
            locks = node.lck._requests.sessions[program.client.id].locks
            program.give(next(reversed(locks), 1))
        received.append(sent_functions(node))
        if draw.random() < 0.2:
            node.deliver()
        if draw.random() < 0.02:
            node.pass_time(draw.choice((0.1, 9)))
    node.deliver()
    return [*received, node.context.answers, node.context.events, node.lck.counters()]


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(20))
def test_compiled_and_python_handlers_agree(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    compiled = random_run(seed)
    monkeypatch.setattr(engine, "RelockRequests", Twin)
    assert random_run(seed) == compiled
