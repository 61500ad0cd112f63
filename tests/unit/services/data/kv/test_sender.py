"""A node sends no more work per rotation than the nodes can apply without holding up the token."""


import pytest

from aisexec.services.base.service import Client
from aisexec.services.data.kv import clients as clients_module
from aisexec.services.data.kv.clients import Clients
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.replica import Outcome
from aisexec.services.data.kv.sender import Sender
from aisexec.services.data.kv.store import Lease, Store
from aisexec.services.data.kv.watches import Caller
from aisexec.services.data.kv.work import CHANGE_WORK, WORK_IN_FLIGHT_MAX
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Assembler
from tests.unit.services.support import mock_context

KEYS = 10_000
ALL = b"\0", kv.TO_THE_END


@pytest.fixture(scope="module")
def store():
    store = Store()
    store.leases[1] = Lease(5)
    for number in range(KEYS):
        store.put(b"%05d" % number, b"", 1)
        store.commit()
    return store


def queued(requests):
    context = mock_context()
    clients = Clients(context)
    clients.calls.pipelines.add(Client(1, 1, 0, 0))
    for number, request in enumerate(requests):
        clients.calls.add(Caller(1, number), request, Function.READ, b"")
    return context, clients, Sender(context, clients, 4)


@pytest.mark.parametrize(
    ("request_", "at_once"),
    [
        (kv.Put(b"k"), WORK_IN_FLIGHT_MAX // CHANGE_WORK),
        (kv.Range(*ALL), 10),
        (kv.Range(*ALL, keys_only=True), 5),
        (kv.Range(b"00001", revision=1), 3),
        (kv.Watch(b"k", revision=1), 3),
        (kv.Delete(*ALL), 1),
        (kv.Txn((), (), (kv.Txn((), (kv.Delete(*ALL),)),)), 1),
        (kv.Revoke(1), 1),
    ],
)
def test_calls_wait_for_the_delivery_of_earlier_ones(store, request_, at_once):
    context, _, sender = queued([request_] * (at_once + 2))
    sender.send_calls(store)
    assert (context.multicast.call_count, sender.has_calls) == (at_once, False)
    sender.on_delivered(Function.READ)
    sender.send_calls(store)
    assert context.multicast.call_count == at_once + 1


def test_leases_that_run_out_together_end_in_turn_and_do_not_block_calls(store):
    context, _, sender = queued([kv.Renew(3)])
    sender.add_expiry(1, 7)
    sender.add_expiry(2, 8)
    sender.send_expiries(store)
    assert (context.multicast.call_count, sender.has_expiries, sender.has_calls) == (1, False, True)
    sender.on_delivered(Function.EXPIRE)
    sender.send_expiries(store)
    assert (context.multicast.call_count, sender.has_expiries) == (2, False)


def test_long_reads_are_refused_until_earlier_answers_have_been_sent(store, monkeypatch):
    monkeypatch.setattr(clients_module, "HELD_KEYS_MAX", KEYS)
    context, clients, sender = queued([kv.Range(*ALL), kv.Range(*ALL), kv.Range(b"00001")])
    first = clients.calls.unsent.pop(1)
    found = kv.Found(1, KEYS, tuple(store.read(*ALL)))
    clients.hold(5, kv.Header(1, 1, 1, 1), Outcome(found), first, 0)
    sender.send_calls(store)
    assert context.multicast.call_count == 1
    refusal = Assembler().feed(context.event.call_args.args[1])
    assert (refusal.call, refusal.result) == (1, kv.Failure(kv.Error.TOO_MANY_REQUESTS))
    clients.release(5)
    assert clients.holds_too_many_keys
    while context.call_later.call_args.args[0] == 0.0 and clients.holds_too_many_keys:
        context.call_later.call_args.args[1]()
    assert not clients.holds_too_many_keys
