"""The daemon starts on a full state disk, and stops cleanly at any moment of its start or exit."""

from __future__ import annotations

import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.node import START_TIMEOUT, TIMEOUT
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]


@pytest.mark.needs("mounts")
def test_services_run_on_a_node_that_starts_with_a_full_disk(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("a", Settings(totem={"token": 1000}))
    node, started = cluster[1], tmp_path / "started"
    service = f'service web {{\n run = /bin/sh -c "touch {started}; exec sleep 1000"\n}}\n'
    (node.directory / "amf.conf").write_text(service)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "none", node.state_dir], check=True)
    try:
        with suppress(OSError):
            (node.state_dir / "ballast").write_bytes(bytes(1 << 20))
        cluster.start()
        wait_until(started.exists, TIMEOUT, lambda: node.log.text(0))
        assert node.log.text(0).count("ringid_1") == 1
        (node.state_dir / "ballast").unlink()
        wait_until(lambda: (node.state_dir / "ledger").stat().st_size, TIMEOUT, "the ledger file is written")
        assert node.stop() == 0
    finally:
        node.close()
        subprocess.run(["umount", "--lazy", node.state_dir], check=True)


def test_sigterm_during_the_start_ends_the_daemon_cleanly(new_cluster: NewCluster) -> None:
    node = new_cluster("a")[1]
    (node.directory / "amf.conf").write_text("service web {\n run = /bin/sleep 1000\n}\n")

    def catches_sigterm() -> bool:
        mask = Path(f"/proc/{node.pid}/status").read_text().partition("SigCgt:")[2].split()[0]
        return bool(int(mask, 16) >> (signal.SIGTERM - 1) & 1)

    lock = node.state_dir / "aisexec.lock"
    for has_arrived in (catches_sigterm, lock.exists):
        lock.unlink(missing_ok=True)  # the previous start may have come that far, too
        node.launch()
        wait_until(has_arrived, TIMEOUT, "the start has come far enough", poll=0.001)
        assert node.stop() == 0
        assert "Traceback" not in node.output() + node.log.text(0)
    assert "exiting normally" in node.log.text(0)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def test_signal_does_not_cut_the_exit_short(new_cluster: NewCluster, number: int) -> None:
    """systemd sends SIGTERM after the restart signal, and logrotate sends SIGHUP at any time."""
    cluster = new_cluster("a")
    node = cluster[1]
    (node.directory / "amf.conf").write_text("service web {\n run = /bin/sleep 1000\n}\n")
    cluster.start()
    node.log.wait_for("web on node1: active", TIMEOUT)

    def has_exited() -> bool:
        node.signal(number)
        return not node.running

    node.signal(signal.SIGRTMIN)
    wait_until(has_exited, TIMEOUT, "the daemon exits", poll=0.0001)
    assert "exiting normally" in node.log.text(0)
    cluster.start()
    assert "did not shut down cleanly" not in node.log.text(0)
    assert node.stop() == 0


def test_daemon_starts_and_reloads_without_its_log_directory(new_cluster: NewCluster, tmp_path: Path) -> None:
    node, started, log = new_cluster("a")[1], tmp_path / "started", tmp_path / "missing" / "log"
    text = node.configuration.read_text().replace(f"logfile: {node.log.path}", f"logfile: {log}")
    node.configuration.write_text(text.replace("to_stderr: no", "to_stderr: yes"))
    service = f'service web {{\n run = /bin/sh -c "touch {started}; exec sleep 1000"\n}}\n'
    (node.directory / "amf.conf").write_text(service)
    check = subprocess.run([*node.command(), "-t"], capture_output=True, check=False)
    assert check.returncode == ExitCode.LOG_CONFIG_READ
    node.launch()
    wait_until(started.exists, START_TIMEOUT, node.output)
    assert f"Can't open logfile '{log}'" in (node.directory / "output").read_text()
    node.run(["corosync-cfgtool", "-R"])
    log.parent.mkdir()
    node.run(["corosync-cfgtool", "-R"])
    assert node.stop() == 0
    assert "exiting normally" in log.read_text()
