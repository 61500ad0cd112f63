"""The store gives the answers of a list of complete snapshots, and a refused call changes nothing."""

import math
import random
import sys
import time

import pytest

from aisexec.services.base.machine import Pace
from aisexec.services.data.kv import entries, history, transfer
from aisexec.services.data.kv._transactions import carry_out
from aisexec.services.data.kv.answers import AHEAD_BYTES, Answers
from aisexec.services.data.kv.bulk_events import within
from aisexec.services.data.kv.store import Lease, Stamp, Store
from aisexec.services.data.kv.transactions import LIMITS
from aisexec.services.data.kv.validation import validate
from aisexec.services.data.kv.watches import Caller, Watches
from aisexec_ipc import kv
from aisexec_ipc.kv import Compare, Delete, Error, Put, Range, RefusedError, Relation, Target, Txn
from tests.unit.services.support import StageContext

KEYS = [b"a", b"a\0", b"ab", b"b", b"c", b"\xff"]
ENDS = [b"", b"", kv.TO_THE_END, *KEYS]


def call(store, operation, limits=LIMITS):
    validate(operation)
    result = carry_out(store, operation, limits, True)
    store.commit()
    return result


def refusal(store, operation, limits=LIMITS):
    before = store.revision, dict(store.entries)
    with pytest.raises(RefusedError) as caught:
        call(store, operation, limits)
    assert not store.commit()
    assert (store.revision, store.entries) == before
    return caught.value.error


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(5))
def test_old_revisions_read_like_snapshots(seed, monkeypatch):
    monkeypatch.setattr(history, "HISTORY_EVENTS_MAX", 30)
    monkeypatch.setattr(entries, "CHUNK_KEYS_MAX", 2)
    monkeypatch.setattr("aisexec.services.data.kv.store.BUILT_EVENTS_MAX", seed)
    draw, store, snapshots = random.Random(seed), Store(), {1: {}}
    for _ in range(300):
        key, end = draw.choice(KEYS), draw.choice(ENDS)
        call(store, Put(key, draw.randbytes(3)) if draw.random() < 0.8 else Delete(key, end))
        snapshots[store.revision] = dict(store.entries)
        assert list(store.entries) == sorted(store.entries)
        assert len(store.entries) == len(snapshots[store.revision])
        assert store.size == sum(len(one.key) + len(one.value) for one in store.entries.values())
        key, end, limit = draw.choice(KEYS), draw.choice(ENDS), draw.randrange(3)
        revision = draw.randint(max(1, store.history.compacted), store.revision)
        wanted = sorted(one for one in snapshots[revision].values() if kv.is_in_range(one.key, key, end))
        found = call(store, Range(key, end, limit, revision))
        assert found == (store.revision, len(wanted), tuple(wanted[: limit or None]))
    assert len(store.history) <= 30
    assert refusal(store, Range(b"a", revision=store.history.compacted - 1)) is Error.COMPACTED


@pytest.mark.parametrize(
    "steps",
    [
        (Put(b"z"), Range(b"b"), Range(b"b")),
        (Put(b"z"), Range(b"b"), Range(b"c", revision=4)),
        (Put(b"z", bytes(600)), Range(b"z"), Range(b"z")),
        (Delete(b"a"), Range(b"a", b"z", 1), Range(b"a", b"z", 1)),
    ],
)
def test_transaction_with_an_oversized_answer_is_refused_before_it_writes(steps):
    store, limits = Store(), LIMITS._replace(answer_bytes=1000)
    for one in Put(b"a"), Put(b"b", bytes(600)), Put(b"c", bytes(600)), Delete(b"c"):
        call(store, one)
    assert refusal(store, Txn((), steps), limits) is Error.TOO_LARGE
    fitting = Put(b"y"), Range(b"b"), Range(b"b", keys_only=True)
    assert call(store, Txn((), fitting, steps), limits).succeeded


def test_transaction_has_one_revision_and_compares_before_it_writes():
    store = Store()
    inner = Txn((Compare(b"a", Target.VERSION),), (Put(b"b", b"absent before"),), (Put(b"b", b"present"),))
    result = call(store, Txn((), (Range(b"a"), Put(b"a", b"1"), inner, Range(b"a", kv.TO_THE_END))))
    assert [one.revision for one in result.results if isinstance(one, kv.Found)] == [1, 2, 2]
    assert [(one.value, one.mod_revision) for one in result.results[3].entries] == [
        (b"1", 2),
        (b"absent before", 2),
    ]


@pytest.mark.parametrize("relation", Relation)
def test_value_of_a_missing_key_satisfies_no_comparison(relation):
    assert not call(Store(), Txn((Compare(b"a", Target.VALUE, relation),))).succeeded


@pytest.mark.parametrize(
    ("last", "error"),
    [
        (Put(b"b", lease=7), Error.LEASE_NOT_FOUND),
        (Put(b"b", keeps_value=True), Error.KEY_NOT_FOUND),
        (Range(b"b", revision=2), Error.FUTURE_REVISION),
        (Put(b"a"), Error.DUPLICATE_KEY),
        (Delete(b"0", b"z"), Error.DUPLICATE_KEY),
        (Txn((), (), (Put(b"a"),)), Error.DUPLICATE_KEY),
        (Put(b""), Error.EMPTY_KEY),
        (Put(bytes(kv.KEY_BYTES_MAX + 1)), Error.TOO_LARGE),
        (Txn((), (Range(b"b"),) * (kv.OPERATIONS_MAX - 1)), Error.TOO_MANY_OPERATIONS),
    ],
)
def test_transaction_that_fails_in_the_middle_changes_nothing(last, error):
    assert refusal(Store(), Txn((), (Put(b"a"), last))) is error


def test_full_store_still_takes_smaller_values_and_deletions():
    store, limits = Store(), LIMITS._replace(size=10, keys=2)
    call(store, Put(b"a", bytes(9)), limits)
    assert refusal(store, Put(b"b"), limits) is Error.NO_SPACE
    call(store, Put(b"a", bytes(2)), limits)
    call(store, Put(b"b"), limits)
    assert refusal(store, Put(b"c"), limits) is Error.NO_SPACE
    assert call(store, Delete(b"a"), limits).total == 1


@pytest.mark.tier("ci")
def test_call_deletes_any_number_of_keys_of_a_lease():
    store, count = Store(), 20_000
    store.leases[7] = Lease(5)
    for number in range(count):
        store.put(b"a%d" % number, b"", 7)
    store.commit()
    call(store, Put(b"a0", lease=7))
    call(store, Put(b"c", lease=7))
    both = Txn((), (Delete(b"a", b"c"), Delete(b"c")))
    assert [one.total for one in call(store, both).results] == [count, 1]
    assert (store.revision, store.size, store.leases[7].keys) == (5, 0, set())


def test_only_requests_that_cannot_write_are_reads():
    assert not kv.may_write(Txn((), (Range(b"a"), Txn((), (Range(b"b"),)))))
    assert kv.may_write(Txn((), (), (Txn((), (), (Delete(b"b"),)),)))


@pytest.mark.parametrize("count", [2, 150])
def test_lease_ends_with_its_present_keys_in_one_revision(count, monkeypatch):
    monkeypatch.setattr(entries, "CHUNK_KEYS_MAX", 4)
    store, keys = Store(), [b"%04d" % number for number in range(200)]
    store.leases[7] = Lease(5)
    for number, key in enumerate(keys):
        call(store, Put(key, lease=7 * (number <= count)))
    call(store, Put(keys[0]))
    store.revoke(7)
    events, left = store.commit(), [keys[0], *keys[count + 1 :]]
    deletions = [(key, b"", 0, store.revision, 0, 0) for key in keys[1 : count + 1]]
    assert [one.entry for one in events] == deletions
    assert (list(store.entries), store.size, store.leases) == (left, 4 * len(left), {})


def test_history_keeps_the_newest_revision_whatever_its_size(monkeypatch):
    monkeypatch.setattr(history, "HISTORY_EVENTS_MAX", 2)
    store = Store()
    call(store, Put(b"z"))
    call(store, Txn((), tuple(map(Put, KEYS))))
    assert (len(store.history), store.history.compacted) == (len(KEYS), store.revision)


def test_transfer_carries_keys_leases_and_history_in_bounded_parts():
    store = Store()
    store.cluster, store.leases[-7] = 5, Lease(9)
    for operation in Put(b"a", bytes(300_000)), Put(b"a", b"1", -7), Put(b"b"), Delete(b"b"):
        call(store, operation)
    store.history.compact(3)
    parts, receiver = list(transfer.parts_of(store)), transfer.Receiver(Store())
    for part in parts:
        assert len(part) <= Pace().part_bytes + 1
        receiver.feed(part[1:])
    assert [part[0] for part in parts] == [0] * (len(parts) - 1) + [1]
    assert contents(receiver.store) == contents(store)


def contents(store):
    head = store.cluster, store.stamp, store.revision, store.size, store.history.compacted
    return head, list(store.entries.items()), store.leases, list(store.history), store.history._bytes


def change(store, seed):
    draw, view = random.Random(seed), (1 + seed // 7, 0)
    key, lease = draw.choice(KEYS), draw.choice([0, 7, 8])
    if lease and lease not in store.leases:
        store.leases[lease] = Lease(5 + seed)
    elif lease and draw.random() < 0.3:
        store.revoke(lease)
        store.commit()
    else:
        steps = Put(key, draw.randbytes(seed % 5), lease), Delete(draw.choice(KEYS), kv.TO_THE_END)
        call(store, Txn((), steps[: draw.choice((1, 1, 1, 2))]))
    store.count_call(view)


@pytest.mark.parametrize("common", range(1, 60, 5))
def test_history_alone_brings_an_earlier_store_up_to_date(common):
    earlier, unchanged, store = Store(), Store(), Store()
    for one, calls in (earlier, common), (unchanged, common), (store, common + 20):
        for seed in range(calls):
            change(one, seed)
    assert store.follows_from(earlier.stamp, earlier.revision)
    receiver = transfer.Receiver(earlier)
    for part in transfer.parts_of(store, has_keys=False):
        receiver.feed(part[1:])
    assert (contents(receiver.store), contents(earlier)) == (contents(store), contents(unchanged))
    store.history.compact(earlier.revision + 2)
    assert not store.follows_from(earlier.stamp, earlier.revision)


def test_store_does_not_follow_from_one_with_calls_that_it_lacks():
    store = Store()
    for view in (1, 0), (1, 0), (3, 0), (3, 0):
        store.count_call(view)
    stamps = [Stamp(1, 0, 2), Stamp(3, 0, 3), Stamp(1, 0, 3), Stamp(2, 0, 3), Stamp(3, 0, 5), Stamp()]
    assert [store.follows_from(stamp, 1) for stamp in stamps] == [True] * 2 + [False] * 4
    assert not store.follows_from(stamps[0], kv.REVISION_JUMP), "that of a restored backup"


def test_read_at_a_revision_is_charged_for_the_changes_since_then():
    store, limits = Store(), LIMITS._replace(keys_per_call=100)
    for number in range(20):
        call(store, Put(b"%d" % number))
    newest, oldest = Range(b"0", revision=store.revision), Range(b"0", revision=2)
    assert call(store, Txn((), (newest,) * 50), limits).succeeded
    assert call(store, oldest, limits).total == 1
    assert refusal(store, Txn((), (oldest,) * 2), limits) is Error.TOO_MANY_OPERATIONS
    assert refusal(store, Txn((), (Delete(b"0", b"a"), newest, newest)), limits) is Error.TOO_MANY_OPERATIONS


def test_missing_key_and_missing_lease_are_reported_in_etcds_order():
    put = Put(b"a", lease=9, keeps_value=True)
    assert refusal(Store(), put) is Error.LEASE_NOT_FOUND
    assert refusal(Store(), Txn((), (put,))) is Error.KEY_NOT_FOUND


def test_deletion_of_a_key_that_its_transaction_has_put_shows_the_entry_from_before():
    store = Store()
    call(store, Put(b"a", b"old"))
    old = store.entries[b"a"]
    call(store, Txn((), (Put(b"a", b"new"), Put(b"b"), Delete(b"a", kv.TO_THE_END))))
    assert [event.previous for event in store.history if event.is_deletion] == [old, None]
    assert store.read_at(b"a", kv.TO_THE_END, old.mod_revision) == (1, [old])


@pytest.mark.tier("ci")
def test_cpu_time_of_a_change_does_not_grow_with_the_store():
    """The rounds alternate and only the fastest counts, so a busy machine slows both sizes alike."""
    stores = {size: Store() for size in (10_000, 200_000)}
    for size, store in stores.items():
        for number in range(size):
            store.append(kv.Entry(b"z%06d" % number, b"", 1, 1, 1, 0))
    fastest, keys = dict.fromkeys(stores, math.inf), [b"a%03d" % number for number in range(200)]
    for _ in range(20):
        for size, store in stores.items():
            began = time.thread_time()
            for operation in (*map(Put, keys), *map(Delete, keys)):
                call(store, operation)
            fastest[size] = min(fastest[size], time.thread_time() - began)
    assert fastest[200_000] < 2 * fastest[10_000]


def test_deletion_handles_chunks_and_not_each_key():
    def calls_for(count):
        context = StageContext()
        context.queued_bytes = lambda client: AHEAD_BYTES  # the events are built only when the client reads
        store, watches, calls = Store(), Watches(Answers(context)), []
        watches.add(Caller(1, 1), kv.Watch(b"0", b"a"), (), kv.Header(1, 1, 1, 1))
        for number in range(count):
            store.append(kv.Entry(b"%d" % number, b"", 1, 1, 1, 0))
        before = sys.getprofile()
        sys.setprofile(lambda *event: calls.append(event))
        try:
            store.delete(b"0", b"a")
            watches.publish(store.commit(), kv.Header(1, 1, store.revision, 1))
        finally:
            sys.setprofile(before)
        return len(calls)

    assert calls_for(10_000) < 2000


@pytest.mark.parametrize("key", KEYS)
def test_events_of_a_large_deletion_are_selected_like_single_ones(key, monkeypatch):
    monkeypatch.setattr(entries, "CHUNK_KEYS_MAX", 3)
    monkeypatch.setattr("aisexec.services.data.kv.store.BUILT_EVENTS_MAX", 0)
    store = Store()
    call(store, Txn((), tuple(map(Put, KEYS))))
    call(store, Txn((), (Put(b"0"), Delete(b"a\0", kv.TO_THE_END), Delete(b"a"))))
    events = store.history.since(3)
    assert [one.entry.key for one in events] == [b"0", *KEYS[1:], b"a"]
    assert list(reversed(events)) == list(events)[::-1]
    for end in ENDS:
        found, wanted = within(events, key, end), within(list(events), key, end)
        assert (list(found), len(found)) == (wanted, len(wanted))
        assert list(found.without_previous()) == [(one.entry, None) for one in wanted]


def test_chunks_that_deletions_have_thinned_are_joined(monkeypatch):
    monkeypatch.setattr(entries, "CHUNK_KEYS_MAX", 32)
    store, keys = Store(), [b"%03d" % number for number in range(640)]
    for key in keys:
        call(store, Put(key))
    for key in sorted(set(keys) - set(keys[::16])):
        call(store, Delete(key))
    assert [entry.key for entry in store.read(b"0", kv.TO_THE_END)] == keys[::16]
    assert len(store.entries._chunks) <= 10
