"""Tests a promotable OCF agent, Pacemaker's Stateful, on real nodes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.agents import STATEFUL_AGENT, STATEFUL_SERVICE
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.power import lose_power
from tests.harness.service_cluster import ServiceCluster
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.wait import wait_until

TIMEOUT = 40.0

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.skipif(
        not STATEFUL_AGENT.exists(), reason="needs the package pacemaker-resource-agents"
    ),
]


class ReplicaCluster(ServiceCluster):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory, STATEFUL_SERVICE)

    def file(self, nodeid: int, name: str) -> str:
        """Return the content of a file in the node's /run, or "" if it does not exist."""
        file = Path(f"/proc/{self.cluster.nodes[nodeid].pid}/root/run/{name}")
        try:
            return file.read_text().strip()
        except FileNotFoundError:
            return ""

    def states(self) -> dict[int, str]:
        """Return the role that the agent has recorded on each running node."""
        running = [nodeid for nodeid, node in self.cluster.nodes.items() if node.running]
        return {nodeid: state for nodeid in running if (state := self.file(nodeid, "state"))}

    def wait_for(self, promoted: int, *others: int) -> None:
        wanted = {promoted: "Promoted", **dict.fromkeys(others, "Unpromoted")}
        wait_until(lambda: self.states() == wanted, TIMEOUT, lambda: f"{self.states()}\n{self.logs()}")


@pytest.fixture
def env(tmp_path: Path) -> Iterator[ReplicaCluster]:
    need("aaa")
    env = ReplicaCluster(tmp_path)
    try:
        env.cluster.start()
        yield env
    finally:
        env.cluster.close()


def test_promoted_role_moves_and_fails_over(env: ReplicaCluster) -> None:
    env.wait_for(1, 2, 3)
    nodes = env.cluster.nodes
    aisctl(nodes[3], "service move db node2")
    env.wait_for(2, 1, 3)
    # The old primary counts as a current replica again only after two writes to the nodes' disks.
    wait_until(lambda: "node1" in aisctl(nodes[1], "node what-if node2"), TIMEOUT, env.logs)
    nodes[2].kill()
    env.wait_for(1, 3)
    notified = "OCF_RESKEY_CRM_meta_notify_type=post"
    wait_until(lambda: notified in env.file(1, "environment"), TIMEOUT, env.logs)


@pytest.mark.tier("all")
def test_isolated_primary_is_demoted_although_its_agent_refuses_to_stop_it(env: ReplicaCluster) -> None:
    env.wait_for(1, 2, 3)
    env.cluster.network.unplug(1)
    wait_until(lambda: env.states().get(2) == "Promoted", TIMEOUT, env.logs)
    wait_until(lambda: 1 not in env.states(), TIMEOUT, env.logs)


@pytest.mark.tier("all")
def test_stale_replica_is_promoted_only_with_the_flag(tmp_path: Path) -> None:
    need("aa")
    with Cluster("aa", tmp_path, Settings(totem={"token": 1000}, quorum={"two_node": 1})) as cluster:
        first, second = cluster.nodes.values()
        for node in (first, second):
            (node.directory / "amf.conf").write_text(STATEFUL_SERVICE)

        def why() -> str:
            return aisctl(second, "service why db", None)

        cluster.start()
        wait_until(lambda: "db on node1: active" in second.log.text(0), TIMEOUT, second.log.text)
        lose_power(cluster, first)
        wait_until(lambda: "aisctl node confirm-off node1" in why(), TIMEOUT, second.log.text)
        aisctl(second, "node confirm-off node1 --yes")
        assert "node1 may have newer data" in why()
        assert "aisctl service promote db node2 --accept-data-loss" in why()
        aisctl(second, "service promote db node2 --yes", status=64)
        assert "db on node2: active" not in second.log.text(0)
        aisctl(second, "service promote db node2 --accept-data-loss --yes")
        wait_until(lambda: "db on node2: active" in second.log.text(0), TIMEOUT, second.log.text)
