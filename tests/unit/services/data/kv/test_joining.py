"""Which requests of a client are joined, and how joined calls count, fail and split."""

from unittest.mock import Mock

import pytest

from aisexec.services.base.service import Client
from aisexec.services.data.kv.calls import Calls
from aisexec.services.data.kv.joining import JOINED_BYTES_MAX, JOINED_CALLS_MAX, join, unpack_puts
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import CALL, CALL_ID, CALL_PART_ID, pack_call, pack_request

PUT, GET = kv.Put(b"k", b"v", lease=7), kv.Range(b"k")


def raw(body, kind=CALL_ID, extra_size=0):
    return CALL.pack(kind, CALL.size + len(body) + extra_size, 9) + body


ALONE = {
    "empty key": pack_call(9, kv.Put(b"")),
    "previous value": pack_call(9, kv.Put(b"k", wants_previous=True)),
    "kept value": pack_call(9, kv.Put(b"k", keeps_value=True)),
    "long value": pack_call(9, kv.Put(b"k", bytes(JOINED_BYTES_MAX))),
    "range": pack_call(9, kv.Range(b"k", b"l")),
    "old revision": pack_call(9, kv.Range(b"k", revision=1)),
    "transaction": pack_call(9, kv.Txn((), (PUT,))),
    "further bytes": raw(pack_request(PUT) + pack_request(PUT)),
    "truncated": raw(pack_request(PUT)[:-1]),
    "wrong size": raw(pack_request(PUT), extra_size=-1),
    "part": raw(pack_request(PUT), kind=CALL_PART_ID),
    "header only": raw(b""),
    "short": b"12345678",
}


@pytest.mark.parametrize("name", ALONE)
@pytest.mark.parametrize("request_", [PUT, GET], ids=["puts", "gets"])
def test_other_request_ends_a_series(request_, name):
    first, second, last = (pack_call(number, request_) for number in (1, 2, 3))
    messages = [first, second, ALONE[name], ALONE[name], last]
    assert join(messages, 0)[:2] == ([1, 2], [request_] * 2)
    assert [join(messages, index) for index in (1, 2, 3)] == [None] * 3


def test_put_whose_deadline_has_passed_ends_a_series():
    messages = [pack_call(number, PUT, deadline=due) for number, due in enumerate((9001, 1e300, 9000, 9001))]
    assert join(messages, 0, 8999.999).numbers == [0, 1, 2, 3]
    assert join(messages, 0, 9000.0).numbers == [0, 1]


def test_puts_and_gets_are_not_mixed():
    assert join([pack_call(1, PUT), pack_call(2, GET)], 0) is None


def test_series_has_a_limit_and_fits_into_a_message():
    joined = join([pack_call(number, PUT) for number in range(JOINED_CALLS_MAX + 1)], 0)
    assert unpack_puts(b"".join(joined.bodies)) == [PUT] * JOINED_CALLS_MAX
    assert JOINED_CALLS_MAX * JOINED_BYTES_MAX <= kv.MESSAGE_BYTES_MAX


@pytest.mark.parametrize("body", [pack_request(GET), pack_request(PUT)[:-1]])
def test_malformed_message_is_refused_before_any_put_is_applied(body):
    with pytest.raises(ValueError, match=r"not a put|bytes announced"):
        unpack_puts(pack_request(PUT) + body)


def queued():
    """Return a queue with the joined puts 1 to 3 and the single get 4."""
    context, fail = Mock(now=0.0), Mock()
    calls = Calls(context, fail)
    calls.pipelines.add(Client(1, 1, 0, 0))
    joined = join([pack_call(number, kv.Put(b"%d" % number)) for number in (1, 2, 3)], 0)
    calls.add(Caller(1, 1), joined.requests[0], Function.WRITE, b"".join(joined.bodies), joined=joined)
    calls.add(Caller(1, 4), GET, Function.READ, b"")
    return context, calls, fail


def test_each_sent_put_stays_in_doubt():
    _, calls, fail = queued()
    calls.unsent.pop(1).is_sent = True
    calls.send_again()
    assert [call.caller.number for call in calls.unsent.values()] == [1, 4]
    calls.on_quorum_lost()
    errors = [(one.args[0].number, one.args[1]) for one in fail.call_args_list]
    assert errors == [*((number, kv.Error.TIMEOUT) for number in (1, 2, 3)), (4, kv.Error.NO_QUORUM)]
    assert (calls._requests, calls._bytes, calls.pipelines.take_recent()[1].unanswered) == (0, 0, 0)


def test_each_joined_request_counts_towards_the_limit(monkeypatch):
    _, calls, _ = queued()
    monkeypatch.setattr("aisexec.services.data.kv.calls.CALLS_MAX", 4)
    with pytest.raises(kv.RefusedError):
        calls.add(Caller(1, 5), GET, Function.READ, b"")
