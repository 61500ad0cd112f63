"""A lost block with synced changes is damage wherever it is, and a torn write is not."""

import random
import zlib
from itertools import product
from pathlib import Path

import pytest

from aisexec.journal import journal as module
from aisexec.journal.backup import NUMBER, pack_backup
from aisexec.journal.records import COMMIT_OVERHEAD, SECTOR, segment_header
from aisexec.journal.recovery import recover
from aisexec.journal.steps import Commit, Stored
from tests.unit.journal.disk import Owner

BLOCK = 4096
ERROR = "Input/output error (5)"
REVISION_0 = Path(__file__).parents[1] / "services/durable/first_format"
REVISION_1 = Path(__file__).with_name("revision_1.zlib")
"""A segment with three commits and a torn fourth one. Never change this file."""


@pytest.fixture(autouse=True)
def small(monkeypatch):
    for name, size in (("SEGMENT_BYTES_MIN", 65536), ("COPY_BYTES_MAX", 2000), ("KEY_BYTES_MAX", 64)):
        monkeypatch.setattr(module, name, size)


def sync(owner, *, confirmed):
    """Sync all changes, and return the last commit. A power cut may lose its confirmation."""
    last = None
    while (step := owner.journal.take()) is not None:
        if isinstance(step, Commit):
            last = step = step if confirmed else step._replace(confirmation=b"")
        owner.disk.carry_out(step)
        owner.journal.done()
    return last


def with_lost_block(segments, number, at, reads_as):
    content = bytes(segments[number])
    if reads_as in ("error", "end of file"):
        return Stored({**segments, number: content[:at]}, 1, {number: ERROR} if reads_as == "error" else {})
    block = bytes(BLOCK) if reads_as == "zeros" else random.Random(at).randbytes(BLOCK)
    return Stored({**segments, number: content[:at] + block + content[at + BLOCK :]})


FAULTS = pytest.mark.parametrize("reads_as", ["zeros", "garbage", "error", "end of file"])


@FAULTS
@pytest.mark.parametrize("confirmed", [True, False])
@pytest.mark.parametrize("size", [1, 700, 9000])
def test_loss_of_any_block_with_synced_changes_is_detected(reads_as, confirmed, size):
    owner = Owner()
    for count in range(17):
        owner.put(b"k%d" % count, b"v" * size)
        last = sync(owner, confirmed=confirmed)
        segments, end = owner.disk.stored().segments, last.offset + len(last.data)
        for at in range(0, end, BLOCK):
            assert recover(with_lost_block(segments, last.segment, at, reads_as)).damage
        unused = recover(with_lost_block(segments, last.segment, end + SECTOR, reads_as))
        assert (unused.damage, unused.entries) == ("", owner.values)


@FAULTS
def test_loss_of_the_commit_that_completed_a_new_chain_is_detected(reads_as):
    """Recovery must not fall back to the old chain, which is still on the disk."""
    owner = Owner()
    owner.put(b"a", b"old" * 3000)
    owner.sync()
    old = owner.disk.stored().segments
    owner.put(b"b", b"new")
    owner.journal.take()
    owner.journal.done("no space")
    owner.journal.retry()
    last = sync(owner, confirmed=False)
    segments = {**old, **owner.disk.stored().segments}
    assert recover(with_lost_block(segments, last.segment, last.offset, reads_as)).damage


def test_corrupt_header_of_an_unconfirmed_last_commit_is_detected():
    owner = Owner()
    owner.put(b"a", b"one")
    last = sync(owner, confirmed=False)
    for at, bit in product(range(COMMIT_OVERHEAD), range(8)):
        disk = owner.disk.copy()
        disk.files[last.segment][last.offset + at] ^= 1 << bit
        assert Owner(disk).damage


@pytest.mark.parametrize("confirmed", [True, False])
def test_commit_with_any_subset_of_its_sectors_is_not_damage(confirmed):
    owner = Owner()
    owner.put(b"a", b"one")
    sync(owner, confirmed=confirmed)
    owner.put(b"a", bytes(4 * SECTOR))
    step = owner.journal.take()
    for written in product((False, True), repeat=len(step.data) // SECTOR):
        disk = owner.disk.copy()
        for at in (index * SECTOR for index, is_written in enumerate(written) if is_written):
            disk.write(step.segment, step.offset + at, step.data[at : at + SECTOR])
        found = Owner(disk)
        assert (found.damage, found.values) == ("", owner.values if all(written) else {b"a": b"one"})


@FAULTS
def test_lost_end_of_a_restored_backup_is_detected(reads_as):
    content = b"".join(pack_backup({b"a": b"x" * 5000}, 1))
    assert recover(with_lost_block({NUMBER: content}, NUMBER, BLOCK, reads_as)).damage


def test_read_error_in_a_segment_of_revision_0_is_damage():
    segments = {int(path.name): path.read_bytes() for path in REVISION_0.iterdir()}
    number = max(segments)
    assert segment_header(segments[number]).revision == 0
    found = recover(with_lost_block(segments, number, SECTOR, "error"))
    assert found.damage == f"cannot read segment {number} at byte 512: {ERROR}"


def test_stored_segment_of_revision_1_is_readable():
    content = zlib.decompress(REVISION_1.read_bytes())
    assert segment_header(content).revision == 1
    found = recover(Stored({1: content}))
    assert (found.damage, found.entries) == ("", {b"a": b"one", b"b": b"two" * 2000, b"c": b"three"})
    assert recover(with_lost_block({1: content}, 1, BLOCK, "zeros")).damage
