"""The daemon omits only the keys that a client's filters drop."""

import pytest

from aisexec.services.base.service import Client
from aisexec.services.data.kv import clients
from aisexec.services.data.kv._transactions import carry_out
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.replica import Outcome
from aisexec.services.data.kv.store import Store
from aisexec.services.data.kv.transactions import LIMITS
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import CALL, pack_call, pack_request
from aisexec_ipc.kv_filters import CREATED, KEY, MODIFIED, VALUE, VERSION, Filter, Filtered, pack_filters
from tests.unit.services.data.kv.support import received_answers
from tests.unit.services.support import StageContext

ALL = kv.Range(b"a", b"z")
OLDEST, NEWEST = Filter(CREATED, limit=1), Filter(CREATED, is_descending=True, limit=1)
PACKED = pack_filters({0: OLDEST})


def answer(request, body):
    """Return the result of a call on the keys a to d. They were created from d to a, and then c changed."""
    context, store = StageContext(), Store()
    for key in b"d", b"c", b"b", b"a", b"c":
        store.put(key, b"value", 0)
        store.commit()
    node = clients.Clients(context)
    node.add(Client(1, 1, 0, 0)._replace(event_size=1 << 20))
    node.calls.add(Caller(1, 1), request, Function.READ, body)
    outcome = Outcome(carry_out(store, request, LIMITS, True))
    node.hold(0, kv.Header(1, 1, store.revision, 1), outcome, node.calls.get(1), 0)
    node.release(0)
    [received] = received_answers(context)
    return received.result


def filtered(request, filters):
    return answer(request, pack_call(1, Filtered(request, filters))[CALL.size :])


def keys(found):
    assert found.total == 4
    return b"".join(entry.key for entry in found.entries)


@pytest.mark.parametrize(
    ("wanted", "kept"),
    [
        (OLDEST, b"d"),
        (Filter(CREATED, limit=2), b"cd"),
        (NEWEST._replace(max_created=4), b"b"),
        (NEWEST._replace(max_created=1), b""),
        (Filter(KEY, True, 3), b"bcd"),
        (Filter(MODIFIED, True, 1), b"c"),
        (Filter(VERSION, True, 2), b"ac"),
        (Filter(min_created=3, max_modified=5), b"ab"),
        (Filter(min_modified=5), b"ac"),
        (Filter(VALUE, limit=1), b"abcd"),
        (Filter(200, limit=1), b"abcd"),
    ],
)
def test_filter_of_a_range(wanted, kept):
    assert keys(filtered(ALL, {0: wanted})) == kept


def test_ranges_are_numbered_through_all_branches():
    fails = (kv.Compare(b"a", kv.Target.CREATE),)
    request = kv.Txn(fails, (ALL, kv.Txn((), (ALL,), (ALL,))), (kv.Txn((), (ALL,), (ALL,)), ALL, ALL))
    nested, plain, last = filtered(request, {0: NEWEST, 3: OLDEST, 4: OLDEST, 6: NEWEST}).results
    assert list(map(keys, (*nested.results, plain, last))) == [b"d", b"abcd", b"a"]


@pytest.mark.parametrize("rest", [b"", b"\2", PACKED[:-1], b"\3" + PACKED[1:]])
def test_other_bytes_behind_a_request_are_ignored(rest):
    assert keys(answer(ALL, pack_request(ALL) + rest)) == b"abcd"


def test_long_answer_is_left_to_the_client(monkeypatch):
    monkeypatch.setattr(clients, "FILTERED_KEYS_MAX", 3)
    assert keys(filtered(ALL, {0: OLDEST})) == b"abcd"


def test_filters_make_no_request_too_large():
    request = kv.Txn((), (kv.Put(b"k", bytes(kv.REQUEST_BYTES_MAX - 3)), ALL))
    assert pack_call(1, Filtered(request, {0: OLDEST})) == pack_call(1, request)
