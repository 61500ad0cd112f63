"""`read_entries` finds the same entries and the same damage as `recover`."""

import random
import struct

import pytest

from aisexec.journal.backup import NUMBER, pack_backup
from aisexec.journal.offline import read_entries
from aisexec.journal.records import SECTOR, Kind, pack_commit, pack_confirmation, segment_header
from aisexec.journal.recovery import recover
from aisexec.journal.segment_reader import SegmentReader
from aisexec.journal.steps import Stored
from tests.unit.journal.disk import Owner, small  # noqa: F401

pytestmark = pytest.mark.tier("test")


def outcome(read, files):
    try:
        entries, damage = read(files)[:2]
    except (KeyError, struct.error) as error:
        return repr(error)
    return [(key, type(value), value) for key, value in entries.items()], damage


def damaged(files, rng):
    number = rng.choice(list(files.segments))
    content, at = files.segments[number], rng.randrange(len(files.segments[number]))
    yield Stored({n: each for n, each in files.segments.items() if n != number})
    yield Stored({**files.segments, number: content[:at]})
    yield Stored({**files.segments, number: content[:at]}, 1, {number: "Input/output error (5)"})
    for place in (at, at // SECTOR * SECTOR + rng.randrange(40)):
        yield Stored({**files.segments, number: content[:place] + rng.randbytes(1) + content[place + 1 :]})


@pytest.mark.parametrize("seed", range(5))
def test_random_journals_are_read_alike_with_and_without_damage(seed):
    rng, owner = random.Random(seed), Owner()
    for _ in range(40):
        for _ in range(rng.randint(1, 6)):
            key, data = b"k%d" % rng.randrange(9), rng.randbytes(rng.choice((0, 5, 700, 2500)))
            if (choice := rng.random()) < 0.4:
                owner.put(key, data)
            elif choice < 0.8:
                owner.patch(key, rng.choice((0, 0, 3, 900)), data)
            else:
                owner.delete(key)
        owner.sync()
        files = owner.disk.stored()
        assert read_entries(files) == (owner.values, "")
        for each in (files, *damaged(files, rng)):
            assert outcome(read_entries, each) == outcome(recover, each)


@pytest.mark.parametrize(
    "tail", [b"\1", struct.pack("<BxHIQ", 9, 0, 0, 0), struct.pack("<BxHIQ", 1, 2, 2**32 - 1, 0) + b"key"]
)
def test_malformed_record_with_a_valid_checksum_is_read_alike(tail):
    header = next(pack_backup({}, 1))
    salt = segment_header(header).salt
    commit = pack_commit(salt, 1, 1, NUMBER, [(Kind.PUT, b"a", 0, b"b")], tail)
    files = Stored({NUMBER: header + commit + pack_confirmation(salt, 2, 1, NUMBER)})
    assert outcome(read_entries, files) == outcome(recover, files)


def test_intact_commits_are_not_read_in_python(monkeypatch):
    files = Stored({NUMBER: b"".join(pack_backup({b"a": b"b"}, 1))})
    monkeypatch.delattr(f"{SegmentReader.__module__}.records")
    assert read_entries(files) == ({b"a": b"b"}, "")
