"""Tests of the ring id file and the other files in the state directory."""

from __future__ import annotations

import errno
import os
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from aisexec.host.lock import LockError, NodeLock
from aisexec.host.state import (
    JOURNAL_FOLDER,
    ExpectedVotesFile,
    RingIdFile,
    StateError,
    enter_state_directory,
)
from aisexec.totem.limits import RING_SEQ_BEGIN_MAX

pytestmark = pytest.mark.tier("test")


def test_node_with_journal_skips_possibly_lost_ring_ids(tmp_path: Path) -> None:
    """Otherwise a durable-state view that one node started just before a power cut would outrank later ones.
    """
    file = RingIdFile(str(tmp_path), 1)
    file.store(100)
    assert file.load() == 100
    (tmp_path / JOURNAL_FOLDER).mkdir()
    assert file.load() > 100 + 4 * 1000
    assert file.load(has_device=True) == 100


def test_missing_file_is_created_private(tmp_path: Path) -> None:
    seq = RingIdFile(str(tmp_path), 16909060).load()
    path = tmp_path / "ringid_16909060"
    assert path.read_bytes() == seq.to_bytes(8, sys.byteorder)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@pytest.mark.parametrize("content", [None, b"", b"\xff\xff\xff", bytes(8)])
def test_missing_ring_id_starts_at_random_number(tmp_path: Path, content: bytes | None) -> None:
    path = tmp_path / "ringid_1"
    numbers = set()
    for _ in range(3):
        path.unlink(missing_ok=True)
        if content is not None:
            path.write_bytes(content)
        numbers.add(RingIdFile(str(tmp_path), 1).load())
        assert RingIdFile(str(tmp_path), 1).load() in numbers
    assert len(numbers) == 3
    assert 0 < min(numbers) <= max(numbers) <= RING_SEQ_BEGIN_MAX


def test_file_written_by_corosync_is_read(tmp_path: Path) -> None:
    (tmp_path / "ringid_1").write_bytes(bytes.fromhex("2a00000000000000"))
    assert RingIdFile(str(tmp_path), 1).load() == 42


def test_stored_ring_id_is_loaded_by_next_process(tmp_path: Path) -> None:
    file = RingIdFile(str(tmp_path), 1)
    file.load()
    for seq in (9, 0x1234567890):
        assert file.store(seq) is None
        assert RingIdFile(str(tmp_path), 1).load() == seq
    assert (tmp_path / "ringid_1").stat().st_size == 8


def test_file_removed_at_run_time_is_recreated(tmp_path: Path) -> None:
    file = RingIdFile(str(tmp_path), 1)
    file.load()
    (tmp_path / "ringid_1").unlink()
    assert file.store(13) is None
    assert (tmp_path / "ringid_1").read_bytes() == bytes.fromhex("0d00000000000000")


def test_corrupt_file_is_rejected_with_advice(tmp_path: Path) -> None:
    (tmp_path / "ringid_1").write_bytes(b"\xff" * 8)
    with pytest.raises(StateError, match=r"corrupt .* remove it") as caught:
        RingIdFile(str(tmp_path), 1).load()
    assert caught.value.exit_code == ExitCode.STORE_RINGID


def test_unusable_directory_is_rejected_at_load(tmp_path: Path) -> None:
    with pytest.raises(StateError, match="Couldn't create ringid file") as caught:
        RingIdFile(str(tmp_path / "none"), 1).load()
    assert caught.value.exit_code == ExitCode.STORE_RINGID


def test_failed_store_reports_ring_id_and_cause(tmp_path: Path) -> None:
    state_dir = tmp_path / "state"
    state_dir.mkdir()
    file = RingIdFile(str(state_dir), 1)
    file.load()
    state_dir.rename(tmp_path / "moved")
    text = file.store(0x1A)
    assert text is not None
    assert "ring id 1a" in text
    assert os.strerror(errno.ENOENT) in text


def test_failed_write_keeps_old_ring_id(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = RingIdFile(str(tmp_path), 1)
    file.load()
    assert file.store(17) is None

    def no_space(*_: object) -> int:
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(os, "pwrite", no_space)
    text = file.store(21)
    assert text is not None
    assert "No space left" in text
    assert file.load() == 17


@pytest.fixture
def full_disk(tmp_path: Path) -> Iterator[Path]:
    if os.geteuid() != 0:
        pytest.skip("needs root to mount a small tmpfs")
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16k", "none", disk], check=True, timeout=20)
    yield disk
    subprocess.run(["umount", disk], check=True, timeout=20)


def _fill(disk: Path) -> None:
    with (disk / "ballast").open("wb", buffering=0) as ballast, suppress(OSError):
        while ballast.write(bytes(4096)):
            pass
    assert os.statvfs(disk).f_bfree == 0


def test_store_succeeds_after_disk_fills_up(full_disk: Path) -> None:
    file = RingIdFile(str(full_disk), 1)
    file.load()
    _fill(full_disk)
    assert file.store(21) is None
    assert file.load() == 21


def test_full_disk_at_start_is_reported_once(full_disk: Path) -> None:
    _fill(full_disk)
    file = RingIdFile(str(full_disk), 1)
    assert file.load() > 0
    assert "No space left" in (file.problem or "")
    assert file.store(5) is None
    assert ExpectedVotesFile(str(full_disk)).load() == 0
    (full_disk / "ballast").unlink()
    assert (file.store(9), file.problem, file.load()) == (None, None, 9)


def test_disk_without_inodes_still_excludes_a_second_daemon_and_stays_new(full_disk: Path) -> None:
    subprocess.run(["mount", "-o", "remount,nr_inodes=4", full_disk], check=True, timeout=20)
    with suppress(OSError):
        for number in range(4):
            (full_disk / f"ballast{number}").touch()
    lock, file = NodeLock(str(full_disk)), RingIdFile(str(full_disk), 1)
    lock.acquire()
    try:
        assert file.mark_new_disk("ledger")
        file.load()
        for ballast in full_disk.glob("ballast*"):
            ballast.unlink()
        with pytest.raises(LockError, match="already running"):
            NodeLock(str(full_disk)).acquire()
    finally:
        lock.release()
    file.store(9)
    assert RingIdFile(str(full_disk), 1).mark_new_disk("ledger")


def test_state_directory_must_exist(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(StateError, match="Cannot chdir to state directory") as caught:
        enter_state_directory(str(tmp_path / "none"))
    assert caught.value.exit_code == ExitCode.DIR_NOT_PRESENT
    (tmp_path / "there").mkdir()
    assert enter_state_directory("there") == str(tmp_path / "there")
    assert Path.cwd() == tmp_path / "there"


def test_expected_votes_file_has_corosync_format(tmp_path: Path) -> None:
    file = ExpectedVotesFile(str(tmp_path))
    assert file.load() == 0
    assert (tmp_path / "ev_tracking").read_bytes() == bytes(4)
    assert file.store(13) is None
    assert (tmp_path / "ev_tracking").read_bytes() == bytes.fromhex("0d000000")
    assert ExpectedVotesFile(str(tmp_path)).load() == 13


def test_unwritable_expected_votes_file_is_reported(tmp_path: Path) -> None:
    file = ExpectedVotesFile(str(tmp_path / "gone"))
    assert "Unable to update ev_tracking_barrier 3" in (file.store(3) or "")
    with pytest.raises(StateError) as caught:
        file.load()
    assert caught.value.exit_code == ExitCode.SERVICE_ENGINE_INIT


def test_only_the_start_that_creates_the_empty_ledger_file_is_the_first(tmp_path):
    files = [RingIdFile(str(tmp_path), 1) for _ in range(2)]
    assert [(file.mark_new_disk("ledger"), file.is_first_start) for file in files] == [
        (True, True),
        (True, False),
    ]
