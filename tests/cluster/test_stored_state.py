"""aisexec-state on real nodes: inspection, a backup while clients write, and a restore to empty nodes."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.host.state import JOURNAL_FOLDER
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT, Node
from tests.harness.outage import CONFIGURATION, NAME, Writer, check, connect
from tests.harness.wait import wait_until

COMMAND = Path(sys.executable).with_name("aisexec-state")


def run(node: Node, *arguments: str | Path, status: int = 0) -> str:
    """Run aisexec-state on a node, check its exit status, and return its output."""
    command = [*node.host.enter([str(COMMAND)]), *map(str, arguments)]
    environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, env=environment)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.timeout(300)
def test_backup_is_restored_to_empty_nodes(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("aaa", Settings(totem={"token": 1000, "token_coefficient": 0}, extra=CONFIGURATION))
    cluster.start()
    nodes, file = list(cluster.nodes.values()), tmp_path / "backup"
    with connect(nodes[0]) as handle, handle.mapping(NAME) as ledger:
        ledger["rent"] = b"700"
    writer = Writer(nodes[1], "2", pause=0.02)
    writer.start()
    wait_until(lambda: writer.written > 20, TIMEOUT, "the clients have written")
    before = writer.acknowledged
    assert NAME in run(nodes[2], "list")
    assert run(nodes[2], "show", NAME, "rent") == "700"
    run(nodes[2], "backup", file)
    assert "rent" in run(nodes[0], "show", NAME, "--file", file)
    assert "Stop it" in run(nodes[0], "restore", file, status=1)
    for node in nodes:
        node.stop()
    writer.join(TIMEOUT)
    assert "move this folder away" in run(nodes[0], "restore", file, status=1)
    for node in nodes:
        shutil.rmtree(node.state_dir / JOURNAL_FOLDER)
        run(node, "restore", file)
        node.start()
    for node in nodes:
        found = check({"rent": 700}, node)
        assert before <= found["2"] <= writer.acknowledged + 1
