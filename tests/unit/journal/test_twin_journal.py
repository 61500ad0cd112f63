"""The compiled index and the encoder of records agree with their twins, alone and inside a journal."""

import random
import struct
import sys

import pytest

from aisexec.journal import journal as module
from aisexec.journal._live_index import LiveIndex
from aisexec.journal._record_packing import pack_records, records_size
from aisexec.journal.journal import Journal, Start
from aisexec.journal.records import Kind, Record
from tests.twins import live_index, record_packing
from tests.unit.journal.disk import Owner, small, state, take  # noqa: F401

KEYS = [b"", *(b"key %d" % number * (1 + number % 3) for number in range(24))]


def record(draw, keys=KEYS):
    kind = draw.choice(list(Kind))
    offset = draw.randrange(100) if kind in (Kind.PATCH, Kind.COPY) else 0
    data = b"" if kind is Kind.DELETE else draw.randbytes(draw.choice((0, 1, 7, 90)))
    return kind, bytes(bytearray(draw.choice(keys))), offset, data  # an equal key is another object


def observed(index):
    segments = [index.segment_of(key) for key in KEYS]
    oldest_key = None if set(segments) == {None} else index.oldest_key()
    return len(index), index.bytes, [key in index for key in KEYS], segments, index.oldest(999), oldest_key


@pytest.mark.parametrize("seed", range(12))
def test_index_agrees_with_its_twin(seed):
    draw, compiled, twin = random.Random(seed), LiveIndex(), live_index.LiveIndex()
    keys, current = KEYS[: (2, 6, 25)[seed % 3]], 1
    for _ in range(1500):
        current += draw.random() < 0.1
        key, records = draw.choice(keys), [record(draw, keys) for _ in range(draw.randrange(4))]
        oldest_key = observed(twin)[-1] or key
        name, *arguments = draw.choice((
            *[("on_changes", records), ("on_written", records, current)] * 3,
            ("add", key, draw.choice((0, 5, 2**32 - 1))), ("forget", key), ("move", oldest_key, current),
            ("move", key, draw.randint(max(1, current - 2), current)),
        ))  # fmt: skip
        if draw.random() < 0.02:
            name, arguments = "abandon_segments", (current, [key, *(one[1] for one in records)])
            current += 1
        getattr(compiled, name)(*arguments)
        getattr(twin, name)(*arguments)
        assert observed(compiled) == observed(twin), name


def test_index_releases_a_key_whose_deletion_is_written():
    index, key = LiveIndex(), bytes(bytearray(b"key"))
    references = sys.getrefcount(key)
    for kind in Kind.PUT, Kind.DELETE, Kind.DELETE:
        index.on_changes([(kind, key, 0, b"")])
        index.on_written([(kind, key, 0, b"")], 1)
    index.forget(key)
    index.abandon_segments(1, [key])
    assert sys.getrefcount(key) == references
    with pytest.raises(ValueError, match="empty"):
        index.oldest_key()


@pytest.mark.parametrize("seed", range(12))
def test_journal_takes_the_same_steps_with_the_twin_and_with_single_puts(seed):
    draw, owner, twin = random.Random(seed), Owner(salt=0), live_index.LiveIndex()
    other = Journal(owner.values.get, Start(owner.journal._salt))
    other._index = twin
    journals = owner.journal, other
    for _ in range(600):
        kind, key, offset, data = record(draw)
        if kind is Kind.DELETE:
            owner.delete(key)
            other.delete(key)
        elif kind is Kind.PATCH:
            owner.patch(key, offset, data)
            other.patch(key, offset, data)
        else:
            items = [(draw.choice(KEYS), data * draw.randrange(8)) for _ in range(draw.randrange(4))]
            owner.journal.put_each(items)
            for key, value in items:
                owner.values[key] = bytearray(value)
                other.put(key, value)
        if draw.random() < 0.2:
            for journal in journals:
                journal.end_batch()
        while draw.random() < 0.6:
            step, error = take(owner.journal), "failed" if draw.random() < 0.02 else None
            assert step == take(other)
            owner.disk.carry_out(step)
            for journal in journals if step else ():
                journal.done(error)
                journal.retry()
        assert observed(owner.journal._index) == observed(twin)
        assert len({(one.lsn, one.synced, one.bytes_waiting) for one in journals}) == 1
    owner.sync()
    assert min(owner.disk.files) > 2, "compaction has deleted segments"
    assert state(Owner(owner.disk).values) == state(owner.values)


def test_many_puts_keep_the_limits_of_single_ones(monkeypatch):
    monkeypatch.setattr(module, "CHANGE_BYTES_MAX", 1000)
    monkeypatch.setattr(module, "PIECE_BYTES", 500)
    owner, items = Owner(), [(b"short", b"value"), (b"long", bytes(range(250)) * 9)]
    with pytest.raises(ValueError, match="KEY_BYTES_MAX"):
        owner.journal.put_each([(bytes(module.KEY_BYTES_MAX + 1), b"")])
    owner.values.update(items)
    owner.journal.put_each(items)
    assert owner.journal.lsn == 1 + 5
    owner.sync()
    assert state(Owner(owner.disk).values) == dict(items)


def test_records_are_encoded_like_those_of_the_twin():
    draw = random.Random(1)
    unusual = Record(Kind.COPY, bytes(65535), 2**64 - 1, bytearray(b"data")), (1, b"", 0, memoryview(b"v"))
    for _ in range(500):
        records = [record(draw) if draw.random() < 0.95 else draw.choice(unusual) for _ in range(20)]
        del records[draw.randrange(21) :]
        assert pack_records(records) == record_packing.pack_records(records)
        assert records_size(records) == len(record_packing.pack_records(records))


@pytest.mark.parametrize(
    "fields",
    [(256, b"", 0, b""), (1, bytes(65536), 0, b""), (1, b"", -1, b""), (1, b"", 2**64, b""), (1, "", 0, b"")],
    ids=["kind", "long key", "negative offset", "large offset", "text"],
)
def test_record_that_does_not_fit_is_refused(fields):
    for pack in pack_records, record_packing.pack_records:
        with pytest.raises((OverflowError, struct.error, TypeError)):
            pack([fields])
