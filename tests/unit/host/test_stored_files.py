"""Tests of small files that survive a power cut."""

import errno
import os

import pytest

from aisexec.host.stored_files import StoredFiles

pytestmark = pytest.mark.tier("test")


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


def test_write_failure_is_reported(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").mkdir()
    failures = []
    files = StoredFiles(failures.append)
    files.store("a", b"one")
    files.close()
    assert len(failures) == 1
    assert failures[0].startswith("Cannot write a in the state directory: ")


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
    failures = []
    files = StoredFiles(failures.append)
    assert files.load("a") == b"renamed"
    assert not files.is_synced("a")
    files.close()
    assert not files.is_synced("a")
    (failure,) = failures
    assert failure.startswith("Cannot write a in the state directory: Input/output error.")


def test_unreadable_file_is_reported_and_a_missing_one_is_not(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a").mkdir()
    failures = []
    files = StoredFiles(failures.append)
    assert files.load("a") == files.load("b") == b""
    assert [one.split(".")[0] for one in failures] == ["Cannot read a in the state directory: Is a directory"]
