"""The store gives the answers of a list of complete snapshots, and a refused call changes nothing."""

import random

import pytest

from aisexec.services.data.kv import history, transfer
from aisexec.services.data.kv.store import SINGLE_DELETIONS_MAX, Lease, Store
from aisexec.services.data.kv.transactions import Transaction
from aisexec.services.data.kv.validation import validate
from aisexec_ipc import kv
from aisexec_ipc.kv import Compare, Delete, Error, Put, Range, RefusedError, Relation, Target, Txn

KEYS = [b"a", b"a\0", b"ab", b"b", b"c", b"\xff"]
ENDS = [b"", b"", kv.TO_THE_END, *KEYS]


def call(store, operation):
    validate(operation)
    result = Transaction(store, has_client=True).run(operation)
    store.commit()
    return result


def refusal(store, operation):
    before = store.revision, dict(store.entries)
    with pytest.raises(RefusedError) as caught:
        call(store, operation)
    assert not store.commit()
    assert (store.revision, store.entries) == before
    return caught.value.error


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(5))
def test_old_revisions_read_like_snapshots(seed, monkeypatch):
    monkeypatch.setattr(history, "HISTORY_EVENTS_MAX", 30)
    draw, store, snapshots = random.Random(seed), Store(), {1: {}}
    for _ in range(300):
        key, end = draw.choice(KEYS), draw.choice(ENDS)
        call(store, Put(key, draw.randbytes(3)) if draw.random() < 0.8 else Delete(key, end))
        snapshots[store.revision] = dict(store.entries)
        assert store.keys == sorted(store.entries)
        assert store.size == sum(len(one.key) + len(one.value) for one in store.entries.values())
        key, end, limit = draw.choice(KEYS), draw.choice(ENDS), draw.randrange(3)
        revision = draw.randint(max(1, store.history.compacted), store.revision)
        wanted = sorted(one for one in snapshots[revision].values() if kv.is_in_range(one.key, key, end))
        found = call(store, Range(key, end, limit, revision))
        assert found == (store.revision, len(wanted), tuple(wanted[: limit or None]))
    assert len(store.history.events) <= 30
    assert refusal(store, Range(b"a", revision=store.history.compacted - 1)) is Error.COMPACTED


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


def test_full_store_still_takes_smaller_values_and_deletions(monkeypatch):
    monkeypatch.setattr(kv, "STORE_BYTES_MAX", 10)
    monkeypatch.setattr(kv, "KEYS_MAX", 2)
    store = Store()
    call(store, Put(b"a", bytes(9)))
    assert refusal(store, Put(b"b")) is Error.NO_SPACE
    call(store, Put(b"a", bytes(2)))
    call(store, Put(b"b"))
    assert refusal(store, Put(b"c")) is Error.NO_SPACE
    assert call(store, Delete(b"a")).total == 1


def test_no_call_and_no_lease_deletes_more_keys_than_the_limit(monkeypatch):
    monkeypatch.setattr(kv, "DELETIONS_MAX", 2)
    store = Store()
    store.leases[7] = Lease(5)
    for put in Put(b"a", lease=7), Put(b"b", lease=7), Put(b"b", lease=7), Put(b"c"):
        call(store, put)
    assert refusal(store, Put(b"c", lease=7)) is Error.NO_SPACE
    assert refusal(store, Txn((), (Delete(b"a", b"c"), Delete(b"c")))) is Error.TOO_MANY_OPERATIONS
    assert call(store, Delete(b"a", b"c")).total == 2


def test_only_requests_that_cannot_write_are_reads():
    assert not kv.may_write(Txn((), (Range(b"a"), Txn((), (Range(b"b"),)))))
    assert kv.may_write(Txn((), (), (Txn((), (), (Delete(b"b"),)),)))


@pytest.mark.parametrize("count", [3, SINGLE_DELETIONS_MAX + 1])
def test_lease_ends_with_its_present_keys_in_one_revision(count):
    store = Store()
    store.leases[7] = Lease(5)
    for number in range(count + 1):
        call(store, Put(b"%04d" % number, lease=7))
    call(store, Put(b"0001"))
    store.revoke(7)
    events = store.commit()
    assert (len(events), {one.entry.mod_revision for one in events}) == (count, {store.revision})
    assert (store.keys, list(store.entries), store.leases) == ([b"0001"], [b"0001"], {})


def test_history_keeps_the_newest_revision_whatever_its_size(monkeypatch):
    monkeypatch.setattr(history, "HISTORY_EVENTS_MAX", 2)
    store = Store()
    call(store, Put(b"z"))
    call(store, Txn((), tuple(map(Put, KEYS))))
    assert (len(store.history.events), store.history.compacted) == (len(KEYS), store.revision)


def test_transfer_carries_keys_leases_and_history_in_bounded_parts():
    store = Store()
    store.cluster, store.leases[-7] = 5, Lease(9)
    for operation in Put(b"a", bytes(300_000)), Put(b"a", b"1", -7), Put(b"b"), Delete(b"b"):
        call(store, operation)
    store.history.compact(3)
    parts, receiver = list(transfer.parts_of(store)), transfer.Receiver()
    for part in parts:
        assert len(part) <= transfer.PART_BYTES + 1
        receiver.feed(part[1:])
    assert [part[0] for part in parts] == [0] * (len(parts) - 1) + [1]
    assert vars(receiver.store) | {"history": vars(receiver.store.history)} == vars(store) | {
        "history": vars(store.history)
    }


def test_read_at_a_revision_is_charged_for_the_changes_since_then(monkeypatch):
    monkeypatch.setattr(kv, "KEYS_PER_CALL_MAX", 100)
    store = Store()
    for number in range(20):
        call(store, Put(b"%d" % number))
    newest, oldest = Range(b"0", revision=store.revision), Range(b"0", revision=2)
    assert call(store, Txn((), (newest,) * 50)).succeeded
    assert call(store, oldest).total == 1
    assert refusal(store, Txn((), (oldest,) * 2)) is Error.TOO_MANY_OPERATIONS
    assert refusal(store, Txn((), (Delete(b"0", b"a"), newest, newest))) is Error.TOO_MANY_OPERATIONS


def test_missing_key_and_missing_lease_are_reported_in_etcds_order():
    put = Put(b"a", lease=9, keeps_value=True)
    assert refusal(Store(), put) is Error.LEASE_NOT_FOUND
    assert refusal(Store(), Txn((), (put,))) is Error.KEY_NOT_FOUND


def test_deletion_of_a_key_that_its_transaction_has_put_shows_the_entry_from_before():
    store = Store()
    call(store, Put(b"a", b"old"))
    old = store.entries[b"a"]
    call(store, Txn((), (Put(b"a", b"new"), Put(b"b"), Delete(b"a", kv.TO_THE_END))))
    assert [event.previous for event in store.history.events if event.is_deletion] == [old, None]
    assert store.read_at(b"a", kv.TO_THE_END, old.mod_revision) == (1, [old])
