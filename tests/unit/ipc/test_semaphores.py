"""Tests the life cycle of the rings' System V semaphores, as the kernel reports it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
import sysv_ipc

from aisexec_ipc import semaphores
from aisexec_ipc._ring import Ring, RingError, recorded_semaphore_id
from aisexec_ipc.ringset import Credentials, RingSet, create_ring
from aisexec_ipc.server.sweep import sweep
from tests.harness import abilities

SIZE = 12328
OWN = Credentials(os.getpid(), os.getuid(), os.getgid())


def kernel_table() -> dict[int, dict[str, str]]:
    columns, *rows = (line.split() for line in Path(semaphores.KERNEL_TABLE).read_text().splitlines())
    return {int(row[1]): dict(zip(columns, row, strict=True)) for row in rows}


def semaphore_ids(run_dir: Path) -> set[int]:
    found = set()
    for header in run_dir.glob("*/*-header"):
        with header.open("rb") as file:
            semaphore_id = recorded_semaphore_id(file.fileno())
        assert semaphore_id is not None
        found.add(semaphore_id)
    assert len(found) == 3
    return found


def test_semaphores_belong_to_the_client_and_are_removed_with_the_rings(tmp_path: Path) -> None:
    creds = Credentials(1, 4711, 4712) if abilities.has("other users") else OWN
    rings = RingSet.create(str(tmp_path), "cpg", creds, 5, SIZE, sysv=True)
    ids = semaphore_ids(tmp_path)
    client = Ring.open(rings.base("request"), SIZE)
    assert client.sysv
    assert client.write(b"one")
    assert client.write(b"two")
    assert rings.request.pending() == 2
    assert rings.request.read() == b"one"
    client.close()
    for row in (kernel_table()[one] for one in ids):
        assert (row["key"], row["perms"], int(row["uid"]), int(row["gid"])) == ("0", "600", *creds[1:])
    rings.close()
    assert not ids & kernel_table().keys()


def test_failed_creation_leaves_no_semaphore(tmp_path: Path) -> None:
    with (
        mock.patch("aisexec_ipc.ringset.create_ring", side_effect=OSError("full")) as create_ring,
        pytest.raises(OSError, match="full"),
    ):
        RingSet.create(str(tmp_path), "cpg", OWN, 5, SIZE, sysv=True)
    assert create_ring.call_args.kwargs["semaphore_id"] not in {-1, *kernel_table()}
    assert os.listdir(tmp_path) == []


def test_removed_semaphore_raises_instead_of_hanging(tmp_path: Path) -> None:
    """An operator can remove a semaphore with ipcrm(1) by mistake."""
    rings = RingSet.create(str(tmp_path), "cpg", OWN, 5, SIZE, sysv=True)
    client = Ring.open(rings.base("request"), SIZE)
    for semaphore_id in semaphore_ids(tmp_path):
        sysv_ipc.remove_semaphore(semaphore_id)
    with pytest.raises(RingError):
        client.write(b"lost")
    with pytest.raises(RingError):
        rings.request.read(1000)
    client.close()
    rings.close()
    assert os.listdir(tmp_path) == []


def test_sweep_removes_the_semaphores_of_a_killed_daemon(tmp_path: Path) -> None:
    code = f"""
import os, signal, sys
from aisexec_ipc.ringset import Credentials, RingSet
rings = RingSet.create(sys.argv[1], "cpg", {OWN!r}, 5, {SIZE}, sysv=True)
os.kill(os.getpid(), signal.SIGKILL)
"""
    subprocess.run([sys.executable, "-c", code, tmp_path], timeout=60, check=False)
    ids = semaphore_ids(tmp_path)
    assert ids <= kernel_table().keys()
    assert sweep(lambda *_: None, str(tmp_path)) == 1
    assert not ids & kernel_table().keys()


def test_sweep_keeps_a_foreign_semaphore_named_in_a_header(tmp_path: Path) -> None:
    """A client can write the id of another program's semaphore into its ring header."""
    directory = tmp_path / f"qb-{os.getpid()}-1-5-abcdef"
    directory.mkdir()
    foreign = sysv_ipc.Semaphore(None, sysv_ipc.IPC_CREX)
    try:
        create_ring(f"{directory}/qb-request-cpg", SIZE, semaphore_id=foreign.id).close()
        assert sweep(lambda *_: None, str(tmp_path)) == 1
        assert foreign.id in kernel_table()
    finally:
        foreign.remove()
