"""A restart of the replicas or an edit during a primary's handover does not promote a replica that lags."""

import pytest

from aisexec_tools.sim.cluster.database import Link
from tests.conftest import variant
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

APPLY = "aisctl config apply amf.conf"


def fall_behind(cluster, rows=200):
    if hasattr(cluster["node1"], "set_semi_sync"):
        cluster["node1"].set_semi_sync(is_enabled=False)
    cluster["node2"].receive_rate = 10
    cluster["node1"].write(rows)


def rename(cluster):
    cluster.world.services["shop"] = cluster.world.services.pop("db")
    cluster.play(APPLY)


def blackout(cluster):
    cluster.play("power-off node1", "power-off node2", "run 3", "power-on node1", "power-on node2")


def begin_shutdown(cluster):
    cluster.world.site.do(cluster.world.node("node1").leave)


def assert_waits_for_node1(cluster, *remedy):
    cluster.run(30)
    assert cluster.primary is None
    assert "--accept-data-loss" in cluster.text(f"service why {next(iter(cluster.world.services))}")
    cluster["node2"].link = Link.UP
    cluster.play(*remedy)
    assert cluster.wait_for_primary() == "node1"
    assert not cluster.lost_rows()


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", ["redis", variant("mariadb")])
@pytest.mark.parametrize("moment", ["before the demotion", "in the wait"])
def test_rename_during_a_shutdown(agent, moment):
    with databases(2, agent) as cluster:
        fall_behind(cluster)
        cluster.play("slow node1 demote 2")
        begin_shutdown(cluster)
        cluster.run(6 if moment == "in the wait" else 0.5)
        rename(cluster)
        assert_waits_for_node1(cluster, "power-off node1", "power-on node1")


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", ["redis", variant("mariadb")])
@pytest.mark.parametrize("interrupt", [rename, blackout])
@pytest.mark.parametrize("moment", ["before the demotion", "in the wait"])
def test_interrupted_standby(agent, interrupt, moment):
    with databases(2, agent) as cluster:
        cluster.play("slow node1 pre-demote 2", "aisctl node standby node1 --no-wait")
        cluster.play("until node1 pre-demote")
        fall_behind(cluster)
        cluster.run(5 if moment == "in the wait" else 1)
        interrupt(cluster)
        assert_waits_for_node1(cluster, "aisctl node unstandby node1 --no-wait")


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", ["redis", variant("mariadb")])
def test_edit_that_takes_the_primarys_node_from_the_service(agent):
    with databases(3, agent, lines=("every = 2s", "nodes = node1 node2")) as cluster:
        fall_behind(cluster)
        cluster.world.services["db"][-1] = "nodes = node2 node3"
        cluster.play(APPLY, "run 15")
        assert "node1 back into the `nodes` of db" in cluster.text()
        cluster.world.services["db"][-1] = "nodes = node1 node2"
        assert_waits_for_node1(cluster, APPLY)


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", ["redis", variant("mariadb")])
def test_edit_hands_over_to_a_replica_that_keeps_up(agent):
    with databases(3, agent, lines=("every = 2s", "nodes = node1 node2")) as cluster:
        cluster.start_writer()
        cluster.run(3)
        cluster.world.services["db"][-1] = "nodes = node2 node3"
        cluster.play(APPLY, "run 15")
        assert cluster.primary == "node2"
        assert not cluster.lost_rows()


def test_restarted_replica_that_has_received_the_last_writes_needs_no_other():
    with databases(2, "redis") as cluster:
        fall_behind(cluster, rows=30)
        cluster.play("aisctl service stop db", "aisctl node standby node1", "settle")
        blackout(cluster)
        cluster.play("settle", "aisctl service start db --no-wait")
        assert cluster.wait_for_primary() == "node2"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_replicas_take_over_if_the_primarys_node_does_not_return_from_a_power_failure():
    with databases(3, "redis") as cluster:
        cluster.play("power-off node1", "power-off node2", "power-off node3", "run 3")
        cluster.play("power-on node2", "power-on node3")
        assert cluster.wait_for_primary(90) in ("node2", "node3")
