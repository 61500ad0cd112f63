"""The store's requests, answers and journal entries decode to what was encoded, and bad ones are refused."""

import random
import struct
from unittest.mock import Mock

import pytest

from aisexec.services.base.service import Client
from aisexec.services.base.slices import Pace
from aisexec.services.data.kv import answers
from aisexec.services.data.kv.engine import KeyValueSocket
from aisexec.services.data.kv.persistence import Persistence
from aisexec.services.durable.owner import IncompleteError
from aisexec_ipc import kv
from aisexec_ipc.kv import Answer, Entry, Error, Event, Header
from aisexec_ipc.kv_codec import CALL, Reader, pack_call, pack_request, read_suffix
from tests.unit.services.support import connected

COMPARE = kv.Compare(b"k", kv.Target.VALUE, kv.Relation.LESS, -1, b"v", b"z")
REQUESTS = [
    kv.Txn((COMPARE,), (kv.Put(b"k", b"v", -3, True), kv.Txn()), (kv.Range(b"a", b"b", 1), kv.Delete(b"d"))),
    kv.Watch(b"a", b"b", 5, True), kv.Grant(5, 6), kv.TimeToLive(6, True), kv.Status(), kv.Cancel(2**63),
]  # fmt: skip
ENTRY = Entry(b"k", b"v", 2, 3, 2, -1)
HEADER = Header(1, 2, 3, 4)
SLICE_BYTES = Pace().budget * answers.BYTES_PER_COST


@pytest.mark.parametrize("request_", REQUESTS)
def test_request_survives_encoding(request_):
    decoded = Reader(pack_request(request_)).request()
    assert (type(decoded), decoded) == (type(request_), request_)


@pytest.mark.parametrize("compares", [(), (COMPARE,)])
@pytest.mark.parametrize("is_local", [False, True])
def test_ttl_follows_an_operation_that_older_daemons_can_read(compares, is_local):
    write = kv.PutWithTtl(kv.Put(b"k", b"v", kv.own_lease(b"k", 7)), 5, compares)
    body = pack_call(1, write, is_local=is_local)[CALL.size :]
    reader = Reader(body)
    operation, rest = reader.request(), reader.rest()
    assert operation == write.operation
    assert read_suffix(operation, rest) == (write, is_local)
    assert read_suffix(operation, rest[:-2]) == (operation, False)


def test_write_with_a_ttl_needs_a_lease_of_its_key():
    with pytest.raises(kv.RefusedError):
        pack_call(1, kv.PutWithTtl(kv.Put(b"k"), 5))


@pytest.mark.parametrize(
    "result",
    [
        kv.Branch(True, (kv.Found(3, 9, (ENTRY,)), kv.Branch(False, ()))),
        kv.Changes((Event(ENTRY, None), Event(ENTRY, ENTRY))),
        kv.Lease(1, -1, 5, (b"a", b"")), kv.Leases((1, -2)), kv.Size(1, 2, 3, 4, 5), kv.Done(),
        kv.Failure(Error.COMPACTED, 7), kv.Found(3, 9, (ENTRY,)),
    ],
)  # fmt: skip
def test_answer_survives_encoding(result):
    context, received = connected()
    answers.Answers(context).send(1, Answer(9, HEADER, result))
    assert received == [(1, (9, HEADER, result))]
    assert type(received[0][1].result) is type(result)


def test_long_answer_is_spread_over_turns_and_lets_other_clients_pass():
    context, received = connected()
    sender, long = answers.Answers(context), kv.Found(3, 4, (ENTRY._replace(value=bytes(900_000)),) * 4)
    for client, result in (1, long), (1, kv.Done()), (2, kv.Done()):
        sender.send(client, Answer(9, HEADER, result))
    turns = 0
    while len(received) < 3:
        turns += 1
        context.call_later.call_args.args[1]()
    assert [(client, answer.result) for client, answer in received] == [(2, ()), (1, long), (1, ())]
    assert turns >= 3_600_000 // SLICE_BYTES - 1


def test_many_answers_with_one_key_are_spread_over_turns_in_order():
    context, received = connected()
    sender, found = answers.Answers(context), kv.Found(3, 1, (ENTRY._replace(value=bytes(4000)),))
    for number in range(100):
        sender.send(1, Answer(number, HEADER, found))
    assert len(received) <= SLICE_BYTES // 4000 + 1 < 100
    context.call_later.call_args.args[1]()
    assert [answer.call for _, answer in received] == list(range(100))


def blocked_behind_a_long_answer():
    """Client 1 does not read. Return the context, the answers that have arrived, and the sender."""
    context, received = connected()
    context.now = 0.0
    context.queued_bytes.side_effect = lambda client: answers.AHEAD_BYTES * (client == 1)
    sender = answers.Answers(context)
    for client, result in (1, kv.Found(3, 1, (ENTRY,))), (1, kv.Found(4, 0)), (2, kv.Done()):
        sender.send(client, Answer(9, HEADER, result))
    return context, received, sender


def test_answers_wait_for_their_own_reader_only():
    context, received, sender = blocked_behind_a_long_answer()
    context.call_later.call_args.args[1]()
    assert [client for client, _ in received] == [2]
    context.queued_bytes.side_effect = lambda client: 0
    context.call_later.call_args.args[1]()
    assert [answer.result.revision for _, answer in received[1:]] == [3, 4]
    assert (sender.keys, context.close.call_count) == (0, 0)


@pytest.mark.parametrize(
    ("seconds", "written"), [(answers.UNREAD_TIMEOUT + 1, 0), (0, answers.LAG_BYTES_MAX + 1)]
)
def test_client_that_does_not_read_is_disconnected(seconds, written):
    context, _, sender = blocked_behind_a_long_answer()
    context.now, sender.written = seconds, written
    context.call_later.call_args.args[1]()
    assert [call.args[0] for call in context.close.call_args_list] == [1]
    sender.forget(1)
    assert sender.keys == 0


def test_client_that_reads_slowly_stays_connected():
    context, _, _ = blocked_behind_a_long_answer()
    for left in (3, 2, 1, 0):
        context.queued_bytes.side_effect = lambda client, left=left: answers.AHEAD_BYTES + left
        context.now += answers.UNREAD_TIMEOUT - 1
        context.call_later.call_args.args[1]()
    assert not context.close.called


def test_any_request_is_answered_or_ends_its_connection():
    context, received = connected()
    handle, draw = KeyValueSocket(context).requests()[0].handler, random.Random(1)
    for context.now in range(3000):
        message = bytearray(pack_call(1, draw.choice(REQUESTS)))
        message[draw.randrange(CALL.size, len(message))] = draw.choice((0, 1, 4, 255))
        handle(Client(1, 1, 0, 0), bytes(message[: draw.choice((None, None, CALL.size + 1, -1))]))
    assert len(received) + context.close.call_count == 3000
    assert min(len(received), context.close.call_count) > 100


def test_deeply_nested_transaction_is_refused_without_recursion():
    context, received = connected()
    body = struct.pack("<BIII", 4, 0, 1, 0) * 50_000
    KeyValueSocket(context).requests()[0].handler(Client(1, 1, 0, 0), CALL.pack(0, 24 + len(body), 1) + body)
    assert received[0][1].result.error is Error.TOO_MANY_OPERATIONS


FORMAT_1 = {
    b"kv/h": bytes.fromhex(
        "01000000 0500000000000000 0900000000000000 0c00000000000000 6400000000000000 0a00000000000000"
    ),
    b"kv/l\7\0\0\0\0\0\0\0": bytes.fromhex("0700000000000000 1e00000000000000"),
    b"kv/kleader": bytes.fromhex(
        "06000000 05000000 0200000000000000 0900000000000000 0300000000000000 0700000000000000"
    )
    + b"leaderalpha",
}


def test_journal_entries_of_format_1_open():
    persistence = Persistence(Mock(), Mock())

    def load():
        install = yield from persistence.load(dict(FORMAT_1))
        install()

    list(load())
    store = persistence.store
    assert (store.cluster, store.revision, store.stamp) == (5, 9, (12, 100, 10))
    assert store.read(b"leader", b"") == [Entry(b"leader", b"alpha", 2, 9, 3, 7)]
    assert (store.leases[7].ttl, store.leases[7].keys) == (30, {b"leader"})
    assert {key: persistence.value_of(key) for key in FORMAT_1} == FORMAT_1


@pytest.mark.parametrize("key", FORMAT_1)
def test_damaged_journal_entry_makes_the_copy_incomplete(key):
    with pytest.raises(IncompleteError):
        list(Persistence(Mock(), Mock()).load({**FORMAT_1, key: FORMAT_1[key][:-1]}))
