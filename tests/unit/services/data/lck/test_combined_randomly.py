"""The combined messages under random calls and changes of level, and what they cost or reorder."""

from __future__ import annotations

import random

import pytest

from aisexec.services.base.messages import LEVEL_2_0_0, LEVEL_2_1_0
from aisexec.services.base.service import Client
from aisexec.services.data.lck import engine
from aisexec.services.data.lck.codec import Function
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckFlag, LckNotice, LckRequest, LckStatus
from libais.lck._codec import close_request, unlock_request
from tests.harness.shared.unit.lck import SECOND, LockClient, Node
from tests.unit.services.data.lck.batch_calls import ask, send

COMBINED = (Function.OPEN_AND_REQUEST, Function.CLOSE_IDLE)


def notices(node: Node) -> list[lck.LckGrantedNotice]:
    events = [event for _, event in node.context.events]
    granted = [event for event in events if RESPONSE_HEADER.unpack(event).id == LckNotice.GRANTED]
    return list(map(lck.LCK_GRANTED_NOTICE.unpack, granted))


def contents(node: Node) -> object:
    return [
        (name, list(one.opens), [(key, lock.number) for key, lock in one.held.items()], list(one.waiting))
        for name, one in node.lck.table.resources.items()
    ]


def run_randomly(seed: int) -> None:
    draw, node, older = random.Random(seed), Node(), Node()
    context, requests = node.context, node.lck._requests
    handlers, older_handlers = node.lck.messages(), older.lck.messages()
    older.lck._requests.on_opened = older.lck._requests.on_outcome = lambda *args: None
    clients, asked = [Client(1, 1, 0, 0), Client(2, 2, 0, 0)], {}
    for client in clients:
        node.lck.on_connected(client)

    def deliver() -> None:
        message = context.sent.pop(0)
        handlers[message[0]].handler(1, message)
        if context.protocol_level >= LEVEL_2_1_0 or message[0] not in COMBINED:
            older_handlers[message[0]].handler(1, message)
        assert contents(node) == contents(older)

    def settle() -> None:
        context.room, node.lck._outbox.closed = 10**6, False
        node.lck.on_token_passed()
        while context.sent:
            deliver()

    handles = [1, 2, 3]  # as in the libraries, the number of a closed handle is never used again

    def close(index: int) -> bytes:
        handles[index] += 4
        return close_request(handles[index] - 4)

    for number in range(1, 80):
        client, resource, what = draw.choice(clients), draw.choice(handles), draw.random()
        batch = None
        if what < 0.25:
            name, layout = b"ab"[resource % 2 :][:1], lck.LCK_LOCK_REQUEST
            flags = draw.choice([0, 0, LckFlag.NO_QUEUE])
            fields = resource, number, draw.randint(1, 3), 0, SECOND, draw.randint(1, 2), flags
            batch = [layout.struct.pack(LckRequest.LOCK_ASYNC, layout.size + 1, *fields) + name]
        elif what < 0.37:
            batch = [unlock_request(draw.choice([0, *requests.sessions[client.id].locks]))]
        elif what < 0.5:
            batch = [close(draw.randrange(3)) for _ in range(draw.randint(1, 2))]
        elif what < 0.53:
            node.lck.on_disconnected(client)
            clients[clients.index(client)] = client = Client(number + 10, 1, 0, 0)
            node.lck.on_connected(client)
        elif what < 0.62:
            context.protocol_level = draw.choice([LEVEL_2_0_0, LEVEL_2_1_0, LEVEL_2_1_0])
        elif what < 0.68:
            context.room = draw.choice([0, 1, 1000, 1000])
            node.lck._outbox.closed = draw.random() < 0.2
            node.lck.on_token_passed()
        elif what < 0.71:
            context.pass_time(0.6)
        elif what < 0.76:
            settle()
            assert not any((requests._opening, requests._new_names))
            table, sessions = node.lck.table, requests.sessions.values()
            assert {key.serial for key in table.locks} == {*requests.holders, *requests._pending}
            opens = {key.serial for one in table.resources.values() for key in one.opens}
            assert opens == {one.serial for session in sessions for one in session.opens.values()}
        elif context.sent:
            deliver()
        if batch:
            node.handlers[LckRequest.BATCH].handler(client, lck.pack_batch(batch))
            if what < 0.25 and context.answers[-1][1][-1] == CsError.OK:
                asked[number] = client
    settle()
    context.pass_time(2)
    settle()
    answered = [notice.lock for notice in notices(node)]
    assert len(answered) == len(set(answered))
    assert {number for number, client in asked.items() if client in clients} <= set(answered)
    for client in clients:
        node.lck.on_disconnected(client)
    settle()
    assert not any((node.lck.table.resources, requests._pending, requests._opening, requests.holders))
    assert not any((requests._busy, requests._behind))


@pytest.mark.parametrize("opens_max", [1000, 2])
def test_random_calls_leave_nothing_behind(opens_max: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine, "LCK_OPENS_MAX", opens_max)
    for seed in range(25):
        run_randomly(seed)


def test_requests_through_one_handle_keep_their_order_when_an_older_node_joins() -> None:
    program = LockClient(node := Node(), 1)
    send(program, ask(2, b"a"), ask(3, b"a", resource=2))
    node.context.protocol_level = LEVEL_2_0_0
    node.deliver()
    assert [(one.lock, one.status) for one in notices(node)] == [
        (2, LckStatus.GRANTED),
        (3, LckStatus.DUPLICATE_EX),
    ]


def test_closing_idle_handles_does_not_visit_the_held_locks() -> None:
    class Counting(dict):
        visits = 0

        def get(self, key, default=None):
            self.visits += 1
            return super().get(key, default)

    program = LockClient(node := Node(), 1)
    for number in range(2, 502):
        send(program, ask(number, b"%d" % number))
    node.deliver()
    pending = node.lck._requests._pending = Counting()
    send(program, close_request(1))
    assert pending.visits < 10
