"""Nodes that start with different fence policies."""

from dataclasses import replace

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from aisexec.services.fencing.policy_warning import POLICY_WARNING_KEY
from aisexec.services.ledger.charter import Use
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.nodes import ledger


def start_with_keys(cluster, name, keys):
    """Start the cluster with other settings on one node, and wait until all nodes warn of that."""
    node = cluster.node(name)
    node.options = replace(node.options, keys={**node.options.keys, **keys})
    assert cluster.start().runs("web", "alpha")
    maps = [node.executive.map for node in cluster.nodes.values()]
    assert cluster.wait(lambda: all(min(keys) in one.text(POLICY_WARNING_KEY) for one in maps), 5)


@pytest.mark.parametrize("keys", [{"amf.fence": text("")}, {"amf.fence_required": text("no")}], ids=min)
def test_node_that_starts_with_a_weaker_fence_policy_follows_the_others(keys):
    cluster = Failover(WEB, 3, {"amf.fence": text("/usr/local/sbin/power-off")})
    start_with_keys(cluster, "beta", keys)
    cluster.fence_devices.fails = True
    cluster.node("alpha").pause()
    assert not cluster.wait(lambda: "beta" in cluster.running("web"), 15)
    assert not ledger(cluster, "beta").decision.is_released(1, Use.LOCKS)
    cluster.fence_devices.fails = False
    assert cluster.wait(lambda: "beta" in cluster.running("web"), 40)
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.parametrize("name", ["alpha", "beta"])
def test_two_node_takeover_on_one_node_takes_nothing_over(name):
    cluster = Failover(WEB, 2, quorum=QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True))
    start_with_keys(cluster, name, {"amf.two_node_takeover": text("yes")})
    cluster.partition([1], [2])
    assert not cluster.wait(lambda: "beta" in cluster.running("web"), 15)
