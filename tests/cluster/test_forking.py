"""A daemon that the harness has forked behaves as one that it has executed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.node import TIMEOUT

pytestmark = pytest.mark.tier("ci")


@pytest.mark.parametrize("how", ["forked", pytest.param("executed", marks=pytest.mark.executed)])
def test_process_namespaces_signals_and_exit_status(new_cluster: NewCluster, how: str) -> None:
    cluster = new_cluster("a")
    cluster.start()
    node = cluster[1]
    process = Path(f"/proc/{node.pid}")
    assert (f"PPid:\t{os.getpid()}\n" in (process / "status").read_text()) == (how == "executed")
    assert (process / "ns/net").samefile(f"/run/netns/{node.host.name}")
    assert (process / "root/run").samefile(node.run_dir)
    assert (node.run_dir / "corosync.pid").read_text() == f"{node.pid}\n"
    words = (process / "cmdline").read_text().rstrip("\0").split("\0")
    assert words[0] == "corosync"
    assert words[2:4] == ["-f", "-c"]

    cmapctl = [sys.executable, "-m", "aisexec_tools.corosync.cmapctl"]
    assert node.run([*cmapctl, "-g", "totem.version"]) == "totem.version (u32) = 2\n"
    tracking = node.popen([*cmapctl, "-t", "never."], stdin=subprocess.PIPE)
    with pytest.raises(subprocess.TimeoutExpired):
        tracking.wait(0)
    tracking.kill()
    assert tracking.wait(TIMEOUT) == -signal.SIGKILL
    command = [sys.executable, "-m", "aisexec_tools.aisctl", "--wrong"]
    refused = node.popen(command, stderr=subprocess.PIPE)
    output, errors = refused.communicate(timeout=TIMEOUT)
    assert (refused.returncode, output) == (os.EX_USAGE, "")
    assert "no such option" in errors.lower()

    node.pause()
    assert node.running
    node.resume()
    assert node.stop() == 0
    assert not process.exists()
    cluster.start()
    node.signal(signal.SIGKILL)
    assert node.wait() == -signal.SIGKILL
