"""Lock requests that open their resource, and batches of requests."""

from __future__ import annotations

import pytest

from aisexec.services.data.lck import engine
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckMode, LckRequest, LckStatus
from libais.lck._codec import close_request, unlock_request
from tests.harness.shared.unit.lck import SECOND, LockClient, Node, outcomes


def ask(number: int, name: bytes, resource: int | None = None) -> bytes:
    layout = lck.LCK_LOCK_REQUEST
    fields = resource or number, number, number, 0, SECOND, LckMode.EXCLUSIVE, 0
    return layout.struct.pack(LckRequest.LOCK_ASYNC, layout.size + len(name), *fields) + name


def errors_of(program: LockClient, *requests: bytes) -> list[int]:
    program.node.handlers[LckRequest.BATCH].handler(program.client, lck.pack_batch(requests))
    _, answer = program.node.context.answers.pop()
    program.node.deliver()
    return list(answer[RESPONSE_HEADER.size :])


def test_requests_of_a_batch_run_in_order_and_have_their_own_errors() -> None:
    node = Node()
    program = LockClient(node, 1)
    assert errors_of(program, ask(2, b"a"), ask(3, b"a")) == [CsError.OK] * 2
    assert outcomes(node) == [(1, LckStatus.GRANTED)]
    expected = {
        unlock_request(2): CsError.OK,
        unlock_request(9): CsError.NOT_EXIST,
        close_request(2): CsError.OK,
        ask(4, b"", resource=2): CsError.BAD_HANDLE,
        ask(5, b"other", resource=3): CsError.INVALID_PARAM,
        ask(6, b"x" * 257): CsError.INVALID_PARAM,
    }
    assert errors_of(program, *expected) == list(expected.values())
    assert outcomes(node) == [(1, LckStatus.GRANTED)]
    assert (set(node.lck.table.resources), node.lck.table.opens) == ({b"r", b"a"}, 2)


def test_later_request_does_not_overtake_the_second_one_for_a_new_name() -> None:
    node = Node()
    errors_of(LockClient(node, 1), ask(2, b"a"), unlock_request(2), ask(3, b"a"), ask(4, b"b"))
    tokens = {resource.name: lock.number for resource, lock in node.lck.table}
    assert 0 < tokens[b"a"] < tokens[b"b"]


def test_names_in_flight_count_towards_the_limit() -> None:
    node = Node()
    program, requests = LockClient(node, 1), node.lck._requests
    requests.limits = requests.limits._replace(resources=1)
    errors = errors_of(program, ask(2, b"a"), ask(3, b"b"), ask(4, b"a"))
    assert errors == [CsError.OK, CsError.NO_RESOURCES, CsError.OK]
    assert requests._new_names == requests._requested_names == set()


def test_refused_request_opens_nothing() -> None:
    node = Node()
    program = LockClient(node, 1)
    node.lck._requests.leave()
    assert errors_of(program, ask(2, b"a")) == [CsError.TRY_AGAIN]
    assert node.lck.table.opens == 1


def test_request_gets_the_error_of_its_open(monkeypatch: pytest.MonkeyPatch) -> None:
    node = Node()
    program = LockClient(node, 1)
    monkeypatch.setattr(engine, "LCK_OPENS_MAX", 1)
    assert errors_of(program, ask(2, b"a")) == [CsError.OK]
    errors = [lck.LCK_GRANTED_NOTICE.unpack(event).error for _, event in node.context.events]
    assert errors == [CsError.NO_RESOURCES]
    assert not node.lck._requests._pending


@pytest.mark.parametrize(
    "body",
    [
        pack_request(LckRequest.FREE),
        pack_request(LckRequest.BATCH),
        pack_request(LckRequest.UNLOCK),
        unlock_request(1)[:-1],
        bytes(3),
        unlock_request(1) * (lck.BATCH_MAX + 1),
    ],
    ids=["other request", "nested", "short request", "truncated", "short header", "too many"],
)
def test_malformed_batch_disconnects_its_client(body: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    node, closed = Node(), []
    program = LockClient(node, 1)
    monkeypatch.setattr(node.context, "close", lambda client, reason: closed.append(client), raising=False)
    node.handlers[LckRequest.BATCH].handler(program.client, lck.pack_batch([body]))
    assert (closed, node.context.answers) == ([1], [])
