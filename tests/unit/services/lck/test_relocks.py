"""Programs that give a lock back and want it again at once."""

from __future__ import annotations

import random
from typing import Any

import pytest

from aisexec.services.lck import engine
from aisexec.services.lck.limits import LCK_NUMBERS
from aisexec.services.lck.messages import Function
from aisexec.services.messages import EXEC_HEADER
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckRequest, LckStatus
from tests.twins.relocks import RelockRequests as Twin
from tests.unit.services.lck.test_requests import SECOND, Node, Program


@pytest.fixture(params=["compiled", "plain"])
def node(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Node:
    if request.param == "plain":
        monkeypatch.setattr(engine, "RelockRequests", Twin)
    return Node()


class Caller(Program):
    """Nothing is heard until it says so."""

    def take(self, number: int, mode: int = LckMode.EXCLUSIVE, flags: int = 0, thread: int = 1) -> None:
        how = (1, number, thread, 0, SECOND, mode, flags)
        self.say(lck.LCK_LOCK_REQUEST, LckRequest.LOCK, *how)

    def give(self, number: int) -> None:
        self.say(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, number, 0)

    def answer(self) -> lck.LckLockResponse:
        return lck.LCK_LOCK_RESPONSE.unpack(self.node.context.answers.pop()[1])


def said(node: Node) -> list[int]:
    return [EXEC_HEADER.unpack(message).id & 0xFFFF for message in node.context.sent]


def holder(node: Node) -> Caller:
    program = Caller(node, 1)
    program.take(1)
    node.hear()
    return program


def test_nobody_hears_of_it(node: Node) -> None:
    program = holder(node)
    numbers = [program.answer().number]
    for number in range(2, 20):
        program.give(number - 1)
        assert said(node) == [Function.UNLOCK]
        program.take(number)
        assert said(node) == []
        answer = program.answer()
        assert answer.status == LckStatus.GRANTED
        numbers.append(answer.number)
    program.give(19)
    node.hear()
    other = Caller(node, 2)
    other.take(1)
    node.hear()
    numbers.append(other.answer().number)
    assert numbers == sorted(set(numbers)), "each is higher than all before"


def test_what_others_have_heard_stays_said(node: Node) -> None:
    program = holder(node)
    program.give(1)
    node.hear()
    program.take(2)
    assert said(node) == [Function.REQUEST]


def test_who_waits_comes_first(node: Node) -> None:
    program, other = holder(node), Caller(node, 2)
    other.take(1)
    node.hear()
    program.give(1)
    program.take(2)
    assert said(node) == [Function.UNLOCK, Function.REQUEST]


def test_a_lock_that_may_be_lost_is_not_kept(node: Node) -> None:
    program = holder(node)
    program.give(1)
    node.context.away_since = node.context.now
    node.context.pass_time(60)
    program.take(2)
    assert said(node)[-1] == Function.REQUEST


def test_numbers_grow_over_all_locks(node: Node) -> None:
    program, other = holder(node), Caller(node, 2, b"another")
    other.take(1)
    node.hear()
    last = other.answer().number
    program.give(1)
    program.take(2)
    node.hear()
    assert program.answer().number > last


def test_others_may_get_a_lock_just_now(node: Node) -> None:
    for other in (Caller(node, 2, b"another"), Caller(node, 3, b"another")):
        other.take(1)
    node.hear()
    program = holder(node)
    program.give(1)
    program.take(2)
    assert said(node) == [Function.UNLOCK, Function.REQUEST]


def test_others_may_have_got_one_of_which_we_have_not_heard(node: Node) -> None:
    program = holder(node)
    node.context.is_up_to_date = False
    program.give(1)
    program.take(2)
    assert said(node) == [Function.UNLOCK, Function.REQUEST]


def test_its_numbers_run_out(node: Node) -> None:
    program = holder(node)
    for number in range(2, LCK_NUMBERS + 1):
        program.give(number - 1)
        program.take(number)
    assert said(node) == []
    program.give(LCK_NUMBERS)
    program.take(LCK_NUMBERS + 1)
    assert said(node) == [Function.UNLOCK, Function.REQUEST]


@pytest.mark.parametrize(
    "other", [{"mode": LckMode.SHARED}, {"flags": LckFlag.ORPHAN}, {"flags": LckFlag.TELL}, {"thread": 2}]
)
def test_another_lock_is_asked_for(node: Node, other: dict[str, int]) -> None:
    program = holder(node)
    program.give(1)
    program.take(2, **other)
    assert said(node) == [Function.UNLOCK, Function.REQUEST]


def life(seed: int) -> list[object]:
    """What two programs are told, and what is said to the other nodes."""
    draw = random.Random(seed)
    node = Node()
    programs = [Caller(node, 1), Caller(node, 2)]
    told: list[object] = []
    for number in range(2, 300):
        program = draw.choice((programs[0], programs[0], programs[0], programs[1]))
        flags, mode = draw.choice((0, 0, 0, 0, 1, 2, 128, 4)), draw.choice((1, 2, 2, 2, 3))
        what: Any = draw.random()
        if what < 0.4:
            thread = draw.choice((1, 1, 1, 2))
            program.take(number - draw.choice((0, 0, 0, 1)), mode, flags, thread)
        elif what < 0.9:
            locks = node.lck._requests.programs[program.client.id].locks
            program.give(next(reversed(locks), 1))
        told.append(said(node))
        if draw.random() < 0.2:
            node.hear()
        if draw.random() < 0.02:
            node.pass_time(draw.choice((0.1, 9)))
    node.hear()
    return [*told, node.context.answers, node.context.events, node.lck.counters()]


@pytest.mark.parametrize("seed", range(20))
def test_compiled_and_plain_say_the_same(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    compiled = life(seed)
    monkeypatch.setattr(engine, "RelockRequests", Twin)
    assert life(seed) == compiled
