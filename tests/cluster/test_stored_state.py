"""`aisctl state` on real nodes: inspection, a backup while clients write, and a restore to empty nodes."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from aisexec.host.state import JOURNAL_FOLDER
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT
from tests.harness.outage import CONFIGURATION, NAME, Writer, check, connect
from tests.harness.shared.cluster.state_command import run
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")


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
    assert "Stop it" in run(nodes[0], "restore", "--yes", file, status=1)
    for node in nodes:
        node.stop()
    writer.join(TIMEOUT)
    assert "move this folder away" in run(nodes[0], "restore", "--yes", file, status=1)
    for node in nodes:
        shutil.rmtree(node.state_dir / JOURNAL_FOLDER)
        run(node, "restore", "--yes", file)
        node.start()
    for node in nodes:
        found = check({"rent": 700}, node)
        assert before <= found["2"] <= writer.acknowledged + 1
