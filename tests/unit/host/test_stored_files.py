"""Tests of small files that survive a power cut."""

import errno
import os

import pytest

from aisexec.host.stored_files import PROBE, StoredFiles

pytestmark = pytest.mark.tier("test")

TIMEOUT = 20


def test_newest_content_is_kept(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    files = StoredFiles()
    assert files.load("a") == b""
    for number in range(50):
        files.store("a", b"%d" % number)
        assert files.load("a") == b"%d" % number
    files.store("b", b"other")
    files.close()
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"a": b"49", "b": b"other"}
    assert StoredFiles().load("a") == b"49"


def test_probe_measures_the_file_system_and_the_journal(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    files, found = StoredFiles(), []
    for _ in range(2):
        files.probe()
        assert files.writer.is_written(PROBE, TIMEOUT)
        found.append(files.last_probe)
        (tmp_path / "journal").mkdir(exist_ok=True)
        (tmp_path / "journal" / "segment").write_bytes(bytes(5000))
    files.close()
    assert [(one.serial, one.journal) for one in found] == [(1, 0), (2, 5000)]
    assert all(0 < one.free <= one.total and 0 < one.seconds < TIMEOUT for one in found)


def test_failed_write_is_reported_until_it_is_repeated(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").mkdir()
    files = StoredFiles()
    files.store("a", b"one")
    assert not files.writer.is_written("a", TIMEOUT)
    assert files.writer.writes() == (1, False, "Is a directory (21)")
    assert files.load("a") == b"one"
    (tmp_path / "a").rmdir()
    files.writer.retry()
    assert files.writer.is_written("a", TIMEOUT)
    assert (files.writer.writes(), (tmp_path / "a").read_bytes()) == ((2, False, ""), b"one")
    files.close()


@pytest.mark.parametrize("has_tmpfile", [True, False])
def test_probe_syncs_a_block_and_leaves_no_file(tmp_path, monkeypatch, has_tmpfile):
    def open_named(path, flags, mode, real=os.open):
        if path == ".":
            raise OSError(errno.EOPNOTSUPP, "no O_TMPFILE")
        return real(path, flags, mode)

    monkeypatch.chdir(tmp_path)
    files, synced = StoredFiles(), []
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_size))
        if not has_tmpfile:
            patch.setattr(os, "open", open_named)
        files.probe()
        files.close()
    assert (files.writer.writes(), synced, list(tmp_path.iterdir())) == ((1, False, ""), [4096], [])


def test_test_write_syncs_the_ring_id(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "ringid_2").write_bytes(bytes(8))
    files, synced = StoredFiles(), []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    files.probe()
    files.close()
    assert (tmp_path / "ringid_2").stat().st_ino in synced


def test_file_is_read_only_once(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").write_bytes(b"one")
    files = StoredFiles()
    assert (files.load("a"), files.load("b")) == (b"one", b"")
    (tmp_path / "a").rename("b")
    assert (files.load("a"), files.load("b")) == (b"one", b"")


def test_directory_is_synced_once_before_a_file_of_an_earlier_daemon_is_returned(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").write_bytes(b"renamed")
    synced = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    files = StoredFiles()
    assert files.load("a") == files.load("a") == b"renamed"
    assert synced == [tmp_path.stat().st_ino]


def test_file_does_not_count_as_synced_if_its_directory_cannot_be(tmp_path, monkeypatch):
    def fail(descriptor):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").write_bytes(b"renamed")
    monkeypatch.setattr(os, "fsync", fail)
    files = StoredFiles()
    assert files.load("a") == b"renamed"
    assert not files.is_synced("a")
    files.close()
    assert not files.is_synced("a")
    assert files.writer.writes().error == "Input/output error (5)"


def test_unreadable_file_is_reported_and_a_missing_one_is_not(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").mkdir()
    failures = []
    files = StoredFiles(failures.append)
    assert files.load("a") == files.load("b") == b""
    assert [one.split(".")[0] for one in failures] == ["Cannot read a in the state directory: Is a directory"]
