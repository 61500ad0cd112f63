"""The compiled parts of the store change, answer and refuse what their twins do."""

import random
from functools import partial

import pytest

from aisexec.services.data.kv import _requests, _transactions, entries, history
from aisexec.services.data.kv.store import Lease, Store
from aisexec.services.data.kv.transactions import LIMITS
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call, pack_request
from tests.fuzz.targets import kv_series
from tests.twins import kv_requests, kv_store, kv_transactions

KEYS = [b"a", b"a\0", b"ab", b"b", b"ba", b"c", b"d", b"\x80", b"\xff"]
LEASES = [0, 0, 0, 0, 0, 1, 2, kv.OWN_LEASE_MIN + 5]
EXTREMES = [-(2**63), -1, 2**63 - 1]
SMALL = LIMITS._replace(keys=7, size=45, keys_per_call=25, answer_bytes=60)


def draw_operation(draw, revision, depth=0):
    def flags(count):
        return (draw.random() < 0.1 for _ in range(count))

    def number():
        return draw.choice([0] * 12 + [1, 2, revision - 9, revision - 1, revision, revision + 1, *EXTREMES])

    def keys():
        key = draw.choice(KEYS) if draw.random() < 0.99 else b""
        return key, draw.choice([b"", kv.TO_THE_END, *KEYS]) if draw.random() < 0.25 else b""

    def value():
        return b"x" * draw.randrange(9)

    def compare():
        (key, end), target, relation = keys(), draw.choice(list(kv.Target)), draw.choice(list(kv.Relation))
        return kv.Compare(key, target, relation, number(), value(), end)

    def some(make):
        return tuple(make() for _ in range(draw.choice((0, 1, 1, 2, 3))))

    kind = draw.choice("pppprrdtt" if depth < 2 else "pprd")
    if kind == "p":
        lease = draw.choice(LEASES) if draw.random() < 0.95 else 99
        return kv.Put(keys()[0], value(), lease, *flags(3))
    if kind == "r":
        return kv.Range(*keys(), number(), number(), *flags(2))
    if kind == "d":
        return kv.Delete(*keys(), draw.random() < 0.5)
    nested = partial(draw_operation, draw, revision, depth + 1)
    return kv.Txn(some(compare), some(nested), some(nested))


def outcome(function, *arguments):
    """Return a result with the names of its types, or else how the call was refused."""
    try:
        return repr(function(*arguments))
    except kv.RefusedError as refusal:
        return refusal.error
    except ValueError:
        return "malformed"


def state_of(store):
    table, log = store.entries, store.history
    chunks = [(chunk.keys, chunk.entries, chunk.size, chunk.leases) for chunk in table._chunks]
    revisions = [(one.number, list(one.events), one.size, one.earlier) for one in log._revisions]
    sizes = len(table), table.size, len(log), log._bytes, log.compacted
    return store.revision, chunks, table._fences, revisions, sizes, store.leases, store.replaced


def apply(module, store, operations, limits, has_client):
    replaced = []

    def on_replaced():
        replaced.append(store.replaced[:])
        store.replaced.clear()

    if len(operations) > 1:
        return repr(module.carry_out_each(store, operations, limits, has_client, on_replaced)), replaced
    return outcome(module.carry_out, store, operations[0], limits, has_client), list(store.commit())


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(12))
def test_store_agrees_with_its_twin(seed, monkeypatch):
    monkeypatch.setattr(entries, "CHUNK_KEYS_MAX", 2 + seed % 3)
    monkeypatch.setattr(history, "HISTORY_EVENTS_MAX", 12)
    monkeypatch.setattr(history, "HISTORY_BYTES_MAX", 100)
    monkeypatch.setattr("aisexec.services.data.kv.store.BUILT_EVENTS_MAX", seed % 4)
    draw, store, twin = random.Random(seed), Store(), kv_store.Store()
    for one in store, twin:
        one.leases.update({lease: Lease(5) for lease in LEASES if lease})
    for _ in range(500):
        drawn = (draw_operation(draw, store.revision) for _ in range(draw.choice((1, 1, 4))))
        if not (operations := [one for one in drawn if outcome(_requests.validate_operation, one) == "None"]):
            continue
        for read in (one for one in operations if type(one) is kv.Range):
            assert _transactions.work_of_read(store, read) == kv_transactions.work_of_read(twin, read)
        call = operations, draw.choice((SMALL, LIMITS)), draw.random() < 0.8
        assert apply(_transactions, store, *call) == apply(kv_transactions, twin, *call), call
        assert state_of(store) == state_of(twin), call
    assert store.revision > 100


@pytest.mark.tier("ci", from_seed=2)
@pytest.mark.parametrize("seed", range(6))
def test_requests_are_checked_and_joined_as_by_the_twin(seed):
    draw, joined = random.Random(seed), 0

    def compare(name, *arguments):
        ours, theirs = (outcome(getattr(module, name), *arguments) for module in (_requests, kv_requests))
        assert ours == theirs, arguments

    def damage(data):
        return kv_series.mutate(data, draw) if draw.random() < 0.1 else data

    for _ in range(400):
        operations = [draw_operation(draw, 0, draw.randrange(3)) for _ in range(draw.randrange(1, 6))]
        for operation in operations:
            compare("validate_operation", operation)
        deadlines = [1e300, 1e300, 6000, 6000, 6000, 4000]
        calls = (pack_call(draw.getrandbits(64), one, deadline=draw.choice(deadlines)) for one in operations)
        messages = list(map(damage, calls))
        compare("read_series", messages, draw.randrange(len(messages)), 5000.0)
        compare("unpack_writes", damage(b"".join(map(pack_request, filter(kv.may_write, operations)))))
        joined += len(_requests.read_series(messages, 0, 0.0)[0]) > 1
    assert joined > 30
