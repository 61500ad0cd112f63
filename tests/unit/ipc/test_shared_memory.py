"""Tests that shared-memory files have the same guarantees through posix_ipc and through open(2)."""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_ipc import shared_memory


@pytest.fixture(params=["posix_ipc", "subdirectory", "undecodable name"])
def path(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    directory = tmp_path if request.param == "subdirectory" else shared_memory.SHM_DIRECTORY
    suffix = "\udcff" if request.param == "undecodable name" else ""
    chosen = f"{directory}/aisexec-test-{os.urandom(8).hex()}{suffix}"
    yield chosen
    Path(chosen).unlink(missing_ok=True)


def test_new_file_has_its_mode_and_reserved_space(path: str) -> None:
    umask = os.umask(0o777)
    try:
        fd = shared_memory.create(path, 8192)
    finally:
        os.umask(umask)
    status = os.stat(path)
    assert (status.st_mode & 0o777, status.st_size) == (0o600, 8192)
    assert status.st_blocks * 512 >= 8192
    assert not os.get_inheritable(fd)
    os.close(fd)
    with pytest.raises(FileExistsError):
        shared_memory.create(path, 8192)
    for read_only in (False, True):
        with open(shared_memory.open_existing(path, read_only=read_only), "rb") as file:
            access = fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE
        assert access == (os.O_RDONLY if read_only else os.O_RDWR)
    shared_memory.remove(path)
    shared_memory.remove(path)
    with pytest.raises(FileNotFoundError):
        shared_memory.open_existing(path)


def test_links_are_not_followed(path: str, tmp_path: Path) -> None:
    target = tmp_path / "target"
    target.write_text("precious")
    os.symlink(target, path)
    with pytest.raises(FileExistsError):
        shared_memory.create(path, 8192)
    with pytest.raises(OSError, match=os.strerror(errno.ELOOP)):
        shared_memory.open_existing(path)
    assert target.read_text() == "precious"


def test_failed_reservation_leaves_no_file(path: str) -> None:
    with pytest.raises(OSError, match=os.strerror(errno.EINVAL)):
        shared_memory.create(path, 0)
    assert not os.path.lexists(path)
