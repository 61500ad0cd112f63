"""Tests how the daemon interacts with its host: semaphores, state directory, logs, systemd and users."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import sys
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

OPEN = """
from libais import cpg
with cpg.Handle():
    print("open", flush=True)
    input()
"""

HELLO = """
import sys
from libais import cpg
with cpg.Handle() as handle:
    handle.join("hello")
    handle.mcast_joined(b"x" * int(sys.argv[1]))
    for event in handle.events(timeout=10):
        if isinstance(event, cpg.Deliver):
            print("delivered", len(event.message))
            break
"""


def semaphore_sets() -> set[int]:
    """Return the ids of all System V semaphore sets on this machine."""
    return {int(line.split()[1]) for line in Path("/proc/sysvipc/sem").read_text().splitlines()[1:]}


@pytest.fixture(autouse=True)
def _needs_nodes() -> None:
    need("a")


def hello(size: int) -> list[str | Path]:
    return [sys.executable, "-c", HELLO, str(size)]


def test_system_v_semaphores_serve_our_own_clients(tmp_path: Path) -> None:
    """`system { ipc_semaphores: sysv }`, for platforms without process-shared POSIX semaphores."""
    with Cluster("a", tmp_path, Settings(system={"ipc_semaphores": "sysv"})) as cluster:
        cluster.start()
        before = semaphore_sets()
        program = cluster[1].popen(
            [sys.executable, "-c", OPEN],
            stdin=-1,
        )
        assert program.stdout is not None
        assert program.stdin is not None
        assert program.stdout.readline() == "open\n"
        sets = semaphore_sets() - before
        assert len(sets) >= 3
        program.stdin.write("\n")
        program.stdin.close()
        assert program.wait(10) == 0
        assert "delivered 2500000" in cluster[1].run(hello(2_500_000))
        wait_until(lambda: not sets & semaphore_sets(), 10, "semaphore sets removed with their clients")


@pytest.mark.tier("all")
def test_unwritable_state_directory_does_not_stop_the_ring(tmp_path: Path) -> None:
    with Cluster("aaa", tmp_path) as cluster:
        cluster.start()
        ring_id_file = cluster[2].state_dir / "ringid_2"
        ring_id_file.unlink()
        ring_id_file.mkdir()  # Not even root can write to a directory as a file.
        cluster[3].kill()
        cluster.wait_formed([1, 2])
        cluster[2].log.wait_for("Cannot write to .*: Is a directory", 20)
        cluster[3].start()
        cluster.wait_formed()


@pytest.mark.tier("all")
def test_ring_id_increases_across_a_full_restart(tmp_path: Path) -> None:
    with Cluster("aa", tmp_path) as cluster:
        first = cluster.start()
        for node in cluster.nodes.values():
            assert node.stop() == 0
        second = cluster.start()
        assert int(second.ring_id.split(".")[1], 16) > int(first.ring_id.split(".")[1], 16)


def test_log_is_reopened_after_rotation(tmp_path: Path) -> None:
    with Cluster("a", tmp_path) as cluster:
        cluster.start()
        log = cluster[1].log.path
        shutil.move(log, tmp_path / "rotated")
        cluster[1].signal(signal.SIGHUP)
        wait_until(log.exists, 10, "a new log file")
        assert cluster[1].stop() == 0
        assert "exiting normally" in log.read_text()


def test_systemd_is_notified_of_start_and_stop(tmp_path: Path) -> None:
    path = tmp_path / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver, Cluster("a", tmp_path) as cluster:
        receiver.bind(str(path))
        receiver.settimeout(20)
        os.environ["NOTIFY_SOCKET"] = str(path)
        try:
            cluster[1].start()
        finally:
            del os.environ["NOTIFY_SOCKET"]
        received = ""
        while "members 1" not in received:
            received += receiver.recv(4096).decode() + "\n"
        assert "READY=1" in received
        cluster[1].stop()
        while "STOPPING=1" not in received:
            received += receiver.recv(4096).decode() + "\n"


NOBODY = """\
import os
from libais import cpg
os.setgroups([])
os.setgid(65534)
os.setuid(65534)
"""
"""This prefix changes the user after the import, because that user may not be able to read the checkout."""


def test_other_users_need_a_uidgid_entry(tmp_path: Path) -> None:
    """The log line for the refusal names the entry to add."""
    tmp_path.chmod(0o755)
    command = [sys.executable, "-c", NOBODY + HELLO, "10"]
    with Cluster("a", tmp_path) as cluster:
        cluster.start()
        refused = cluster[1].popen(command, stderr=-2)
        output, _ = refused.communicate(timeout=20)
        assert refused.returncode != 0
        assert "CS_ERR_ACCESS" in output
        line = cluster[1].log.wait_for(r".*Denied connection.*\n", 20)[0]
        assert "65534:65534" in line
        assert "uidgid { uid: 65534 }" in line
        cluster[1].stop()
        uidgid = cluster[1].configuration.parent / "uidgid.d"
        uidgid.mkdir()
        (uidgid / "nobody").write_text("uidgid {\n    uid: 65534\n}\n")
        cluster[1].start()
        cluster.wait_formed()
        assert "delivered 10" in cluster[1].run(command)
