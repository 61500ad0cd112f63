"""Which requests of a client are joined, and how joined calls count, fail and split."""

from unittest.mock import Mock

import pytest

from aisexec.services.base.service import Client
from aisexec.services.data.kv._requests import (
    JOINED_BYTES_MAX,
    JOINED_CALLS_MAX,
    JOINED_ITEMS_MAX,
    TXN_ITEMS_MAX,
    unpack_writes,
)
from aisexec.services.data.kv.calls import Calls
from aisexec.services.data.kv.joining import join
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import CALL, CALL_ID, CALL_PART_ID, pack_call, pack_request

PUT, GET = kv.Put(b"k", b"v", lease=7), kv.Range(b"k")
SWAP = kv.Txn((kv.Compare(b"k", kv.Target.MOD),), (PUT,), (GET,))


def raw(body, kind=CALL_ID, extra_size=0):
    return CALL.pack(kind, CALL.size + len(body) + extra_size, 9) + body


ALONE = {
    "empty key": pack_call(9, kv.Put(b"")),
    "kept value": pack_call(9, kv.Put(b"k", keeps_value=True)),
    "long value": pack_call(9, kv.Put(b"k", bytes(JOINED_BYTES_MAX))),
    "range": pack_call(9, kv.Range(b"k", b"l")),
    "old revision": pack_call(9, kv.Range(b"k", revision=1)),
    "deleted range": pack_call(9, kv.Delete(b"k", b"l")),
    "compared range": pack_call(9, kv.Txn((kv.Compare(b"k", kv.Target.MOD, end=b"l"),))),
    "range in a branch": pack_call(9, kv.Txn((), (), (kv.Range(b"k", b"l"),))),
    "nested transaction": pack_call(9, kv.Txn((), (SWAP,))),
    "long transaction": pack_call(9, kv.Txn((), (GET,) * (TXN_ITEMS_MAX + 1))),
    "duplicate key": pack_call(9, kv.Txn((), (PUT, PUT))),
    "lease": pack_call(9, kv.Revoke(7)),
    "ttl": pack_call(9, kv.PutWithTtl(kv.Put(b"k", b"", kv.own_lease(b"k", 1)), 5)),
    "further bytes": raw(pack_request(PUT) + pack_request(PUT)),
    "truncated": raw(pack_request(PUT)[:-1]),
    "wrong size": raw(pack_request(PUT), extra_size=-1),
    "part": raw(pack_request(PUT), kind=CALL_PART_ID),
    "header only": raw(b""),
    "short": b"12345678",
}


@pytest.mark.parametrize("name", ALONE)
@pytest.mark.parametrize("request_", [PUT, GET, SWAP], ids=["puts", "gets", "transactions"])
def test_other_request_ends_a_series(request_, name):
    first, second, last = (pack_call(number, request_) for number in (1, 2, 3))
    messages = [first, second, ALONE[name], ALONE[name], last]
    assert join(messages, 0)[:2] == ([1, 2], [request_] * 2)
    assert [join(messages, index) for index in (1, 2, 3)] == [None] * 3


def test_put_whose_deadline_has_passed_ends_a_series():
    messages = [pack_call(number, PUT, deadline=due) for number, due in enumerate((9001, 1e300, 9000, 9001))]
    assert join(messages, 0, 8999.999).numbers == [0, 1, 2, 3]
    assert join(messages, 0, 9000.0).numbers == [0, 1]


def joined_of(*requests):
    return join([pack_call(number, request) for number, request in enumerate(requests, 1)], 0)


def test_read_does_not_wait_for_a_later_write():
    assert joined_of(GET, PUT) is None
    assert joined_of(GET, kv.Txn((), (GET,)), SWAP).may_write == [False, False]


def test_other_nodes_get_only_the_writes():
    joined = joined_of(PUT, GET, SWAP, kv.Delete(b"k"), GET)
    assert (joined.items, unpack_writes(joined.writes)) == (8, [PUT, SWAP, kv.Delete(b"k")])
    assert (joined.writes_only_puts, joined_of(PUT, GET).writes_only_puts) == (False, True)


def test_work_of_a_series_has_a_limit_whatever_comes_first():
    longest = kv.Txn((), (GET,) * TXN_ITEMS_MAX)
    joined = joined_of(PUT, *[longest] * JOINED_CALLS_MAX)
    assert joined.items == 1 + (len(joined.requests) - 1) * (1 + TXN_ITEMS_MAX)
    assert JOINED_ITEMS_MAX - TXN_ITEMS_MAX <= joined.items <= JOINED_ITEMS_MAX


def test_series_has_a_limit_and_fits_into_a_message():
    joined = join([pack_call(number, PUT) for number in range(JOINED_CALLS_MAX + 1)], 0)
    assert unpack_writes(b"".join(joined.bodies)) == [PUT] * JOINED_CALLS_MAX
    assert JOINED_CALLS_MAX * JOINED_BYTES_MAX <= kv.MESSAGE_BYTES_MAX


@pytest.mark.parametrize(
    "body",
    [
        *map(pack_request, (GET, kv.Revoke(1), kv.Delete(b"a", b"z"), kv.Put(b""), kv.Txn((), (PUT, PUT)))),
        pack_request(PUT)[:-1],
        pytest.param(pack_request(PUT) * JOINED_ITEMS_MAX, id="too many"),
    ],
)
def test_malformed_message_is_refused_before_any_put_is_applied(body):
    with pytest.raises((ValueError, kv.RefusedError)):
        unpack_writes(pack_request(PUT) + body)


def queued():
    """Return a queue with the joined put, get and transaction 1 to 3, and the single get 4."""
    context, fail = Mock(now=0.0), Mock()
    calls = Calls(context, fail)
    calls.pipelines.add(Client(1, 1, 0, 0))
    joined = joined_of(PUT, GET, SWAP)
    calls.add(Caller(1, 1), joined.requests[0], Function.WRITE, b"".join(joined.bodies), joined=joined)
    calls.add(Caller(1, 4), GET, Function.READ, b"")
    return context, calls, fail


def errors_of(fail):
    return [(one.args[0].number, one.args[1].name) for one in fail.call_args_list]


@pytest.mark.parametrize("is_split", [False, True])
def test_each_sent_write_stays_in_doubt_and_no_read_does(is_split):
    _, calls, fail = queued()
    calls.unsent.pop(1).is_sent = True
    calls.send_again()
    calls.split(lambda call: is_split)
    assert [call.caller.number for call in calls.unsent.values()] == ([1, 2, 3, 4] if is_split else [1, 4])
    calls.on_quorum_lost()
    assert errors_of(fail) == [(1, "TIMEOUT"), (2, "NO_QUORUM"), (3, "TIMEOUT"), (4, "NO_QUORUM")]
    assert (calls._requests, calls._bytes, calls.pipelines.take_recent()[1].unanswered) == (0, 0, 0)


def test_read_among_writes_is_repeated_on_a_replaced_store():
    _, calls, fail = queued()
    sent = calls.unsent.pop(1)
    sent.is_sent = sent.is_applied = True
    calls.on_store_replaced()
    calls.send_again()
    assert errors_of(fail) == [(1, "TIMEOUT"), (3, "TIMEOUT")]
    unsent = [(call.caller.number, call.function) for call in calls.unsent.values()]
    assert unsent == [(2, Function.READ), (4, Function.READ)]


def test_each_joined_request_counts_towards_the_limit(monkeypatch):
    _, calls, _ = queued()
    monkeypatch.setattr("aisexec.services.data.kv.calls.CALLS_MAX", 4)
    with pytest.raises(kv.RefusedError):
        calls.add(Caller(1, 5), GET, Function.READ, b"")
