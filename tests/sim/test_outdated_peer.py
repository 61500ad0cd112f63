"""Tests the version check of synchronisation, with nodes that send the service lists of earlier releases."""

from dataclasses import replace
from unittest.mock import patch

from aisexec.node import outdated
from aisexec_tools.sim.cluster.releases import LEVEL_AT, without_words
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.cluster.watched import WatchedExecutive
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import Failover

WEB = "service web {\n    run = /usr/sbin/nginx\n}\n"


class OldExecutive(WatchedExecutive):
    def multicast_sync(self, message):
        return super().multicast_sync(without_words(message, range(LEVEL_AT, LEVEL_AT + 1)))

    def refuse_outdated(self, nodeid):
        """That release does not refuse its own kind."""


def start_as_old_release(node):
    with patch("aisexec_tools.sim.cluster.node.WatchedExecutive", OldExecutive):
        node.start()


def two_of_three():
    cluster = Failover(WEB)
    for name in ("alpha", "beta"):
        cluster.node(name).start()
    assert cluster.runs("web", "alpha", within=60.0)
    return cluster


def test_outdated_node_that_joins_is_told_to_exit():
    cluster = two_of_three()
    old = cluster.node("gamma")
    with (
        patch.object(outdated, "explanation", wraps=outdated.explanation) as logged,
        patch.object(old.world, "mark", wraps=old.world.mark) as marked,
    ):
        start_as_old_release(old)
        assert cluster.wait(lambda: any("killed by node" in str(one) for one in marked.call_args_list), 20.0)
    logged.assert_called_with(3, expelled=True)
    assert cluster.node("alpha").executive.sync.running
    old.leave()  # the simulator only records an exit
    cluster.settle([1, 2])
    assert cluster.runs("web", "alpha")


def test_node_without_a_quorum_provider_is_not_refused():
    cluster = two_of_three()
    node = cluster.node("gamma")
    node.options = replace(node.options, votequorum=False)
    node.start()
    cluster.settle([1, 2, 3])
    assert cluster.wait(lambda: cluster.engine().table.may_assign, 20.0)
    assert not cluster.engine().table.all_have_ledger
    assert cluster.runs("web", "alpha")


def test_plan_can_upgrade_a_node_from_the_previous_release():
    plan = "seed 1\nnodes 1 2 3\nquorum provider=1\nheal 4\n0 release 2 previous\n0 release 3 previous\n"
    plan += "0.1 start 1\n0.1 start 2\n0.1 start 3\n2 release 2 current\n2 restart 2 0.3\n"
    simulation = Simulation(parse(plan), trace=False)
    assert simulation.run().violation is None
    assert {node.executive.sync.protocol_level for node in simulation.network.nodes.values()} == {12}
    assert [node.is_previous_release for node in simulation.network.nodes.values()] == [False, False, True]
