"""Tests OCF agents from Debian's resource-agents as the steps of a service on real nodes."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.disk import made_disk
from tests.harness.forking import AISCTL
from tests.harness.service_cluster import ServiceCluster
from tests.harness.wait import wait_until

AGENTS = Path("/usr/lib/ocf/resource.d/heartbeat")

pytestmark = [
    pytest.mark.sandboxed,
    pytest.mark.needs("loop devices"),
    pytest.mark.skipif(not (AGENTS / "Filesystem").exists(), reason="needs the package resource-agents"),
    pytest.mark.skipif(shutil.which("modprobe") is None, reason="needs modprobe, as Filesystem does"),
]

TIMEOUT = 40.0

SERVICE = """
service db {
    agent = ocf:heartbeat:Filesystem device=DEVICE directory=PLACE fstype=ext4
    stop = 6s
    agent = ocf:heartbeat:Dummy state=PLACE/state
    stop = 3s
    every = 200ms
    nodes = node1 node2 node3
}
"""


class AgentCluster(ServiceCluster):
    def __init__(self, directory: Path, device: str) -> None:
        self.place = directory / "place"
        self.place.mkdir()
        super().__init__(directory, SERVICE.replace("DEVICE", device).replace("PLACE", str(self.place)))

    def state(self, nodeid: int) -> Path:
        """Return the path of the Dummy agent's state file in this node's mount namespace."""
        node = self.cluster.nodes[nodeid]
        return Path(f"/proc/{node.pid}/root{self.place}/state") if node.running else self.place / "state"

    def wait_for(self, nodeid: int) -> None:
        """Wait until the service runs on this node and on no other."""
        wait_until(
            lambda: [each for each in self.cluster.nodes if self.state(each).exists()] == [nodeid],
            TIMEOUT,
            self.logs,
        )


@pytest.fixture
def env(tmp_path: Path) -> Iterator[AgentCluster]:
    need("aaa")
    with made_disk(tmp_path) as device:
        env = AgentCluster(tmp_path, device)
        try:
            env.cluster.start()
            env.wait_for(1)
            env.cluster.nodes[1].log.wait_for(r"db on node1: active", TIMEOUT)
            yield env
        finally:
            env.cluster.close()


@pytest.mark.tier("ci")
def test_agents_are_monitored_restarted_and_moved(env: AgentCluster) -> None:
    env.state(1).unlink()
    env.wait_for(1)
    env.cluster[1].log.wait_for(
        "Dummy failed: it does not run: No process state file found; restarting it", TIMEOUT
    )
    env.cluster.nodes[3].run([AISCTL, "service", "move", "db", "node2"])
    env.wait_for(2)
    os.kill(env.cluster.nodes[2].pid, signal.SIGKILL)
    env.cluster.nodes[2].wait()
    env.cluster[1].log.wait_for("Not starting db: node2 may still have its disk mounted", TIMEOUT)
    env.cluster.nodes[3].run([AISCTL, "node", "confirm-off", "node2", "--yes"])
    env.wait_for(1)
