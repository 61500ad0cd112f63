"""Tests of the ring id file and the other files in the state directory."""

from __future__ import annotations

import errno
import os
import stat
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from aisexec.host import disk_wait, number_file
from aisexec.host.lock import LockError, NodeLock
from aisexec.host.state import (
    JOURNAL_FOLDER,
    ExpectedVotesFile,
    RingIdFile,
    StateError,
    enter_state_directory,
)
from aisexec.totem.limits import RING_SEQ_BEGIN_MAX
from tests.harness import abilities

pytestmark = pytest.mark.tier("test")


@pytest.fixture(autouse=True)
def copies(tmp_path_factory, monkeypatch):
    """Keep the copies of unwritten numbers out of /run, and let `store` wait for a busy machine."""
    directory = tmp_path_factory.mktemp("shm")
    monkeypatch.setattr(number_file, "RUNTIME_DIRECTORY", str(directory))
    monkeypatch.setattr(number_file, "SHM_DIRECTORY", str(directory))
    monkeypatch.setattr(number_file, "WRITE_WAIT", 20.0)
    return directory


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


def stored_number(file) -> int:
    return int.from_bytes(Path(file.path).read_bytes(), sys.byteorder)


KINDS = pytest.mark.parametrize("make", [lambda path: RingIdFile(path, 1), ExpectedVotesFile])


@KINDS
def test_number_that_the_disk_refuses_survives_a_restart(make, tmp_path, monkeypatch, copies) -> None:
    def no_space(*_: object) -> int:
        raise OSError(errno.ENOSPC, "full")

    file = make(str(tmp_path))
    file.load()
    assert file.store(17) is None
    with monkeypatch.context() as patch:
        patch.setattr(os, "pwrite", no_space)
        assert file.store(21) is None
    assert file.file.writer.writes().error == "full (28)"
    assert (stored_number(file), make(str(tmp_path)).load()) == (17, 21)
    file.file.writer.close()
    assert (stored_number(file), list(copies.iterdir())) == (21, [])


@KINDS
def test_number_survives_a_crash_while_the_disk_hangs(make, tmp_path, monkeypatch, copies) -> None:
    file, repaired = make(str(tmp_path)), threading.Event()
    file.load()
    file.store(17)
    monkeypatch.setattr(number_file, "WRITE_WAIT", 0.001)
    monkeypatch.setattr(os, "pwrite", lambda *given, real=os.pwrite: repaired.wait() and real(*given))
    try:
        assert (file.store(21), file.store(25)) == (None, None)
        assert (stored_number(file), make(str(tmp_path)).load()) == (17, 25)
        monkeypatch.setattr(os, "geteuid", lambda: 12345)
        assert make(str(tmp_path)).load() == 17, "the copy of another user counts"
    finally:
        repaired.set()
    assert file.file.writer.is_written(file.path, 20)
    assert (stored_number(file), list(copies.iterdir())) == (25, [])


def test_number_that_nothing_takes_is_reported(tmp_path: Path, copies) -> None:
    copies.rmdir()
    file = RingIdFile(str(tmp_path / "gone"), 1)
    assert (file.store(21) or "").startswith(f"Cannot keep a copy of {file.path} in {copies}")


def test_start_that_waits_for_the_disk_names_it(monkeypatch) -> None:
    lines, logged = [], threading.Event()
    with disk_wait.logging_disk_wait("/fast", lambda priority, text: lines.append(text)):
        pass
    monkeypatch.setattr(disk_wait, "WAIT_MAX", 0.01)
    with disk_wait.logging_disk_wait("/slow", lambda priority, text: (lines.append(text), logged.set())):
        assert logged.wait(20)
    assert lines == ["The start has been waiting 0.01 s for the disk of /slow. Repair the disk"]


@pytest.fixture
def full_disk(tmp_path: Path) -> Iterator[Path]:
    abilities.require("mounts")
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
    assert (file.store(9), file.load()) == (None, 9)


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
    file.store(3)
    assert file.file.writer.writes().error == "No such file or directory (2)"
    with pytest.raises(StateError) as caught:
        file.load()
    assert caught.value.exit_code == ExitCode.SERVICE_ENGINE_INIT


def test_only_the_start_that_creates_the_empty_ledger_file_is_the_first(tmp_path):
    files = [RingIdFile(str(tmp_path), 1) for _ in range(2)]
    assert [(file.mark_new_disk("ledger"), file.is_first_start) for file in files] == [
        (True, True),
        (True, False),
    ]
