"""Names without a lock or a waiter have a limit of their own, which only the requesting node applies."""

from __future__ import annotations

import random

import pytest

from aisexec.services.base.messages import LEVEL_2_1_0
from aisexec.services.base.serials import Key
from aisexec.services.data.lck import requests
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckRequest, LckStatus
from aisexec_ipc.layouts.sa import pack_name
from tests.harness.shared.unit.lck import LockClient, Node
from tests.unit.services.data.lck.support import EX, ORPHAN, PR, Locks

IN_USE, IDLE = 2, 5


def limit(node, resources):
    node.lck._requests.limits = node.lck._requests.limits._replace(resources=resources)


@pytest.fixture
def node(monkeypatch):
    monkeypatch.setattr(requests, "LCK_IDLE_NAMES_MAX", IDLE)
    node = Node()
    limit(node, IN_USE)
    return node


def clients_of(node, count):
    return [LockClient(node, number, b"%d" % number) for number in range(1, count + 1)]


def open_another(client, name):
    number = 1 + len(client.node.lck._requests.sessions[client.client.id].opens)
    answer = client.call(lck.LCK_OPEN_REQUEST, LckRequest.RESOURCE_OPEN, number, 1, pack_name(name))
    return RESPONSE_HEADER.unpack(answer).error


def test_only_names_with_a_lock_count_towards_lck_resources(node):
    first, second, third = clients_of(node, 3)
    assert first.lock(1).status == second.lock(1).status == LckStatus.GRANTED
    assert open_another(first, b"new") == CsError.NO_RESOURCES
    assert third.lock(1).status == LckStatus.GRANTED  # no library waits for room with an open name
    for client in second, third:
        client.call(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 1, 0)
    assert open_another(first, b"new") == CsError.OK


def test_idle_names_have_a_higher_limit_and_stay_open(node):
    clients = clients_of(node, IDLE)
    assert open_another(clients[0], b"new") == CsError.NO_RESOURCES
    assert open_another(clients[0], b"2") == CsError.OK
    limit(node, IDLE + 1)
    assert open_another(clients[0], b"new") == CsError.OK
    assert {client.lock(1).status for client in clients} == {LckStatus.GRANTED}


def test_all_names_count_while_a_member_has_the_previous_release(node):
    clients = clients_of(node, IN_USE + 1)
    level, node.context.protocol_level = node.context.protocol_level, LEVEL_2_1_0
    node.synchronise(8)
    assert open_another(clients[0], b"new") == CsError.NO_RESOURCES
    assert clients[0].lock(1).status == LckStatus.GRANTED
    node.context.protocol_level = level
    node.synchronise(12)
    assert open_another(clients[0], b"new") == CsError.OK


@pytest.mark.parametrize("seed", range(5))
def test_table_counts_the_names_in_use(seed):
    chance, locks, names = random.Random(seed), Locks(1, 2, 3), [b"r", b"rr", b"rrr", b"rrrr"]
    table = locks.table
    for _ in range(300):
        nodeid, name = chance.randint(1, 3), chance.choice(names)
        match chance.randrange(6):
            case 0 | 1:
                locks.open(nodeid, name)
                locks.ask(nodeid, chance.choice((EX, PR)), name, flags=chance.choice((0, ORPHAN)))
            case 2 | 3 if table.locks:
                table.unlock(chance.choice(list(table.locks)), 5000)
            case 4:
                table.close(name, Key(nodeid, len(name)), 5000)
            case _:
                table.purge(name, 5000)
        assert table.in_use == sum(bool(one.held or one.waiting) for one in table.resources.values())
