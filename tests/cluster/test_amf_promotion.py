"""An OCF resource agent that is promoted, on real nodes: Pacemaker's example of one."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

AGENT = Path("/usr/lib/ocf/resource.d/pacemaker/Stateful")

pytestmark = pytest.mark.skipif(not AGENT.exists(), reason="needs the package pacemaker-resource-agents")

PATIENCE = 40.0

SERVICE = """
service db {
    agent = ocf:pacemaker:Stateful state=/run/state envfile=/run/environment
    every = 500ms
    standby = all
}
"""


class Scene:
    def __init__(self, directory: Path) -> None:
        self.cluster = Cluster("aaa", directory, Settings(totem={"token": 1000, "token_coefficient": 0}))
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE)

    def file(self, nodeid: int, name: str) -> str:
        """Of the node's own /run."""
        file = Path(f"/proc/{self.cluster.nodes[nodeid].pid}/root/run/{name}")
        return file.read_text().strip() if file.exists() else ""

    def states(self) -> dict[int, str]:
        """What the agent has noted on each node."""
        running = [nodeid for nodeid, node in self.cluster.nodes.items() if node.running]
        return {nodeid: state for nodeid in running if (state := self.file(nodeid, "state"))}

    def wait_for(self, promoted: int, *others: int) -> None:
        wanted = {promoted: "Promoted", **dict.fromkeys(others, "Unpromoted")}
        wait_until(lambda: self.states() == wanted, PATIENCE, lambda: f"{self.states()}\n{self.logs()}")

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.cluster.nodes.values())


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    need("aaa")
    scene = Scene(tmp_path)
    try:
        scene.cluster.start()
        yield scene
    finally:
        scene.cluster.close()


def test_one_is_promoted_and_another_one_takes_over(scene: Scene) -> None:
    scene.wait_for(1, 2, 3)
    nodes = scene.cluster.nodes
    nodes[3].run([sys.executable, "-m", "tools.amf.command", "move", "db", "node2"])
    scene.wait_for(2, 1, 3)
    nodes[2].kill()
    scene.wait_for(1, 3)
    notified = "OCF_RESKEY_CRM_meta_notify_type=post"
    wait_until(lambda: notified in scene.file(1, "environment"), PATIENCE, scene.logs)
