"""The backup format, which is also a valid journal."""

from contextlib import suppress

import pytest

from aisexec.journal import backup
from aisexec.journal.backup import NUMBER, pack_backup, unpack_backup
from aisexec.journal.recovery import DamageError
from tests.unit.journal.disk import Disk, Owner

ENTRIES = {b"a": b"one", b"b": b"two" * 500, b"": b"", b"c": b"x" * 3000}


@pytest.fixture
def content(monkeypatch):
    monkeypatch.setattr(backup, "COMMIT_BYTES_MAX", 1000)
    return b"".join(pack_backup(ENTRIES, 5))


def test_backup_round_trip(content):
    assert unpack_backup(content) == ENTRIES
    assert unpack_backup(b"".join(pack_backup({}, 5))) == {}


def test_backup_can_be_used_as_a_journal(content):
    disk = Disk()
    disk.files[NUMBER] = bytearray(content)
    owner = Owner(disk)
    assert (owner.values, owner.damage) == (ENTRIES, "")
    owner.put(b"d", b"new")
    owner.sync()
    assert Owner(disk).values == {**ENTRIES, b"d": b"new"}


def test_truncated_or_corrupt_backup_is_refused(content):
    for size in range(0, len(content), 100):
        with pytest.raises(DamageError):
            unpack_backup(content[:size])
    with pytest.raises(DamageError):
        unpack_backup(content + bytes(512))
    for at in range(0, len(content.rstrip(b"\0")), 50):
        rotten = bytearray(content)
        rotten[at] ^= 1
        with suppress(DamageError):
            assert unpack_backup(bytes(rotten)) == ENTRIES
