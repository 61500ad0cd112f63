"""The messages that combine several operations, and what happens to them if an older node joins."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from aisexec.services.base.messages import LEVEL_2_0_0, LEVEL_2_1_0
from aisexec.services.data.lck import engine
from aisexec.services.data.lck.codec import Function
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.lck import LckRequest, LckStatus
from libais.lck._codec import close_request, unlock_request
from tests.harness.shared.unit.lck import LockClient, Node, outcomes
from tests.unit.services.data.lck.batch_calls import ask, send


@pytest.fixture
def program() -> LockClient:
    return LockClient(Node(), 1)


def deliver_beside_older_node(node: Node) -> None:
    node.context.protocol_level = LEVEL_2_0_0
    node.deliver()
    assert (node.lck._requests._opening, node.lck._requests._new_names) == ({}, set())


def with_idle_handles(program: LockClient) -> None:
    send(program, ask(2, b"a"), ask(3, b"b"), unlock_request(2), unlock_request(3))
    program.node.deliver()


def test_lock_on_a_new_name_takes_two_messages(program: LockClient) -> None:
    assert send(program, ask(2, b"a")) == [Function.OPEN_AND_REQUEST]
    program.node.deliver()
    assert outcomes(program.node) == [(1, LckStatus.GRANTED)]
    assert send(program, unlock_request(2), ask(3, b"a", resource=2)) == [Function.UNLOCK, Function.REQUEST]


def test_idle_handles_are_closed_by_one_message(program: LockClient) -> None:
    with_idle_handles(program)
    assert send(program, close_request(2), close_request(9), close_request(3)) == [Function.CLOSE_IDLE]
    program.node.deliver()
    assert (set(program.node.lck.table.resources), program.node.lck.table.opens) == ({b"r"}, 1)
    assert send(program, close_request(2)) == []


@pytest.mark.parametrize("is_granted", [False, True])
def test_close_that_ends_a_lock_is_not_combined(program: LockClient, is_granted: bool) -> None:
    send(program, ask(2, b"", resource=1))
    if is_granted:
        program.node.deliver()
    assert send(program, close_request(1)) == [Function.CLOSE]


def test_malformed_close_leaves_no_handle_behind(
    program: LockClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = program.node
    monkeypatch.setattr(node.context, "close", lambda client, reason: None, raising=False)
    send(program, close_request(1), pack_request(LckRequest.RESOURCE_CLOSE))
    node.lck.on_disconnected(program.client)
    node.deliver()
    assert not node.lck.table.resources


def test_older_member_gets_only_its_own_messages(program: LockClient) -> None:
    program.node.context.protocol_level = LEVEL_2_0_0
    assert send(program, close_request(1), ask(2, b"a")) == [Function.CLOSE, Function.OPEN, Function.REQUEST]


def test_full_send_queue_keeps_only_the_parts(program: LockClient) -> None:
    node = program.node
    node.context.room = 0
    assert send(program, close_request(1), ask(2, b"a")) == []
    node.context.room = 1000
    node.lck.on_token_passed()
    assert [message[0] for message in node.context.sent] == [Function.CLOSE, Function.OPEN, Function.REQUEST]


def test_other_members_ignore_both_messages_beside_an_older_node(program: LockClient) -> None:
    node = program.node
    send(program, ask(2, b"a"), close_request(1))
    request, close = node.context.sent
    node.context.sent.clear()
    node.context.protocol_level = LEVEL_2_0_0
    node.lck.messages()[Function.OPEN_AND_REQUEST].handler(2, request)
    node.lck.messages()[Function.CLOSE_IDLE].handler(2, close)
    assert (set(node.lck.table.resources), node.context.sent) == ({b"r"}, [])


def test_ignored_messages_are_repeated_in_parts(program: LockClient) -> None:
    send(program, close_request(1), ask(2, b"a"))
    deliver_beside_older_node(program.node)
    assert outcomes(program.node) == [(1, LckStatus.GRANTED)]
    assert set(program.node.lck.table.resources) == {b"a"}


@pytest.mark.parametrize("level", [LEVEL_2_0_0, LEVEL_2_1_0])
def test_requests_for_one_name_keep_their_order(program: LockClient, level: int) -> None:
    node = program.node
    sent = send(program, ask(2, b"a"), ask(3, b"a"), ask(4, b"b"), ask(5, b"a"))
    assert sent == [Function.OPEN_AND_REQUEST, Function.OPEN] * 2
    node.context.protocol_level = level
    node.deliver()
    assert [lock.owner.thread for resource, lock in node.lck.table if resource.name == b"a"] == [2, 3, 5]


def test_existing_name_is_opened_by_a_message_of_its_own(program: LockClient) -> None:
    assert send(program, ask(2, b"r")) == [Function.OPEN, Function.REQUEST]


def test_second_request_does_not_depend_on_an_ignored_open(program: LockClient) -> None:
    send(program, ask(2, b"a"), unlock_request(2), ask(3, b"a", resource=2))
    deliver_beside_older_node(program.node)
    assert outcomes(program.node) == [(1, LckStatus.NOT_QUEUED), (1, LckStatus.GRANTED)]
    assert (len(program.node.lck.table.locks), program.node.lck.table.opens) == (1, 2)


@pytest.mark.parametrize(
    ("give_up", "opens"),
    [
        (lambda program: send(program, unlock_request(2)), 2),
        (lambda program: program.node.context.pass_time(2), 2),
        (lambda program: send(program, close_request(2)), 1),
        (lambda program: program.node.lck.on_disconnected(program.client), 0),
        (lambda program: program.node.lck._requests.leave(), 1),
    ],
    ids=["unlock", "timeout", "close", "exit", "shutdown"],
)
def test_ignored_request_is_not_repeated_once_it_is_given_up(
    program: LockClient, give_up: Callable[[LockClient], object], opens: int
) -> None:
    node = program.node
    send(program, ask(2, b"a"))
    give_up(program)
    deliver_beside_older_node(node)
    assert (node.lck.table.locks, node.lck.table.opens) == ({}, opens)
    assert node.lck._requests._is_leaving or not node.lck._requests._pending


def test_requests_behind_a_failed_open_get_its_error(
    program: LockClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = program.node
    monkeypatch.setattr(engine, "LCK_OPENS_MAX", 1)
    send(program, ask(2, b"a"), close_request(1), ask(3, b"a", resource=2))
    node.deliver()
    errors = [lck.LCK_GRANTED_NOTICE.unpack(event).error for _, event in node.context.events]
    assert (errors, node.lck.table.opens) == ([CsError.NO_RESOURCES] * 2, 0)
