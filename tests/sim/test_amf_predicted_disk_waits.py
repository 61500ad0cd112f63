"""`what-if` predicts no promotion that a full state disk would hold up."""

import pytest

from aisexec.icmap import text
from tests.harness.shared.sim.amf_role_checks import led_by_beta, successors
from tests.harness.shared.sim.replicated_database import SETTLING, Database


def fill(cluster, name):
    cluster.node(name).disk.fill(1000)
    cluster.pass_time(12)  # each node makes a test write every 10 s
    assert [problem.summary for problem in cluster.health().problems] == [f"{name}: disk full"]


def test_promotion_waits_for_the_disk_of_the_third_node():
    database = Database("three")
    cluster = database.cluster
    successor = successors(cluster, database.first)["db"]
    (third,) = set(database.others) - {successor}
    fill(cluster, third)
    note = f"nobody: the state directory on {third} is not writable"
    assert successors(cluster, database.first)["db"] == note
    cluster.node(database.first).power_off()
    assert not cluster.wait(lambda: database.primaries, 2 * SETTLING)
    cluster.node(third).disk.fill(0)
    assert cluster.wait(lambda: database.primaries == [successor], 40)


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["fenced", "device", "three"])
def test_disk_of_the_lost_primary_holds_up_no_promotion(kind):
    database = Database(kind)
    cluster = database.cluster
    fill(cluster, database.first)
    successor = successors(cluster, database.first)["db"]
    cluster.node(database.first).power_off()
    assert cluster.wait(lambda: database.primaries == [successor], 2 * SETTLING)


def test_election_waits_for_a_disk_only_if_it_uses_the_store():
    cluster = led_by_beta(nodes=3)
    fill(cluster, "gamma")
    assert successors(cluster, "beta") == {"db": "alpha", "app": "alpha", "elector": "nobody"}
    for node in cluster.nodes.values():
        node.executive.map.set("kv.leader_key", text("/service/shop/leader"))
    note = "nobody: the state directory on gamma is not writable"
    assert successors(cluster, "beta") == {"db": note, "app": note, "elector": "nobody"}
