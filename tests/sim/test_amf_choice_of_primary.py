"""The cluster chooses MariaDB's primary by the replicas' positions, and each wait names its ways out."""

from math import inf

import pytest

from aisexec.services.failover.amf.table.positions import stale_position
from aisexec_ipc.layouts.amf import AttributeOperation
from aisexec_ipc.status.advice import Act
from aisexec_tools.sim.cluster.attribute_commands import AttributeCommands, Request
from aisexec_tools.sim.cluster.database import Link
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")


def promote(node):
    return ("aisctl", "service", "promote", "db", node, "--accept-data-loss")


def ways_out(cluster):
    return [step.argv or (step.act, *step.nodes) for step in cluster.health().advice.steps]


def expect_wait(cluster, words):
    """Check that no replica is promoted, and that the status and `why` give this cause."""
    assert cluster.wait_for_primary(90) is None
    assert words in cluster.health().reason
    assert words in cluster.text("service why db")
    assert "The agent has not" not in cluster.text("service why db")


def force(cluster, node):
    assert promote(node) in ways_out(cluster)
    assert cluster.aisctl(" ".join(promote(node)[1:])).status == 0
    assert cluster.wait_for_primary() == node


def write(cluster, count=3, **options):
    """Commit rows, and let all servers report them."""
    cluster[cluster.primary].write(count, **options)
    cluster.run(5)


def stored(cluster, number):
    table = cluster.table()
    position = stale_position(table, table.cluster.units[number - 1])
    return position and position.at_least


def power_cycle(cluster, *returning):
    cluster.play(*(f"power-off {node.name}" for node in cluster.world.agents if node.powered), "run 1")
    cluster.play(*(f"power-on {name}" for name in returning))


# The choice.


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("count", [2, 3])
def test_second_domain_fails_over(count):
    with databases(count) as cluster:
        write(cluster)
        write(cluster, 1, domain=1)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node2"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
@pytest.mark.parametrize("count", [2, 3])
def test_lone_primary_returns_after_a_crash(count):
    with databases(count) as cluster:
        write(cluster)
        cluster.play("aisctl node standby node2", *["shut-down node3"] * (count == 3), "settle")
        cluster["node1"].write()
        cluster.run(15)
        cluster.play("crash node1 db")
        assert cluster.wait_for_primary() == "node1"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_primary_returns_after_a_crash_while_the_other_node_is_off():
    with databases(2) as cluster:
        write(cluster)
        cluster.play("shut-down node2", "settle", "crash node1 db")
        assert cluster.wait_for_primary() == "node1"


@pytest.mark.tier("all")
@pytest.mark.parametrize("end", ["shut-down", "power-off"])
def test_service_returns_with_quorum_while_a_stale_node_stays_off(end):
    with databases(3) as cluster:
        write(cluster)
        cluster.play("shut-down node3", "settle")
        write(cluster)
        cluster.play(f"{end} node2", "run 40")
        assert cluster.primary is None
        cluster.play("power-on node2")
        assert cluster.wait_for_primary(120)
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("count", [2, 3])
def test_healthy_service_moves(count):
    with databases(count) as cluster:
        cluster.start_writer()
        for node in f"node{count}", "node1":
            assert cluster.aisctl(f"service move db {node}").status == 0
            assert cluster.primary == node
            cluster.run(10)
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("end", ["power-off node1", "crash node1 db"])
def test_replica_that_alone_has_received_a_write_wins_despite_its_backlog(end):
    with databases(3) as cluster:
        cluster["node3"].apply_rate = 0
        write(cluster)
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write()
        cluster.play(end)
        cluster.later(30, lambda: setattr(cluster["node3"], "apply_rate", inf))
        assert cluster.wait_for_primary() in ("node1", "node3")
        assert not cluster.lost_rows()


def test_replica_that_has_applied_most_wins_a_tie():
    with databases(3) as cluster:
        cluster["node2"].apply_rate = 0
        write(cluster)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node3"


def test_last_primary_wins_a_tie_at_a_start():
    with databases(2) as cluster:
        cluster.play("aisctl service move db node2", "settle")
        power_cycle(cluster, "node1", "node2")
        assert cluster.wait_for_primary() == "node2"


def test_crashed_primary_fails_over():
    with databases(2) as cluster:
        write(cluster)
        cluster.play("crash node1 db")
        assert cluster.wait_for_primary() == "node2"


def test_slow_answer_is_awaited():
    with databases(3) as cluster:
        write(cluster)
        cluster["node3"].query_time = 3
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write()
        cluster.play("crash node1 db")
        assert cluster.wait_for_primary() != "node2"
        assert not cluster.lost_rows()


def test_one_replica_is_enough_beside_a_stale_one():
    with databases(3) as cluster:
        cluster.play("aisctl node standby node3", "settle")
        write(cluster)
        assert cluster.aisctl("node standby node1").status == 0
        assert cluster.primary == "node2"


def test_empty_servers_elect():
    with databases(2, parameters="empty=1") as cluster:
        assert cluster.primary == "node1"


def test_what_if_names_the_successor():
    with databases(2) as cluster:
        assert "unknown" not in cluster.text("node what-if node1")
        assert "node2" in cluster.text("node what-if node1")


def test_first_start_waits_for_all_nodes():
    with databases(3, lines=("every = 2s", "enabled = no")) as cluster:
        cluster.world.services["db"].remove("enabled = no")
        cluster.play("aisctl node standby node3", "aisctl config apply amf.conf")
        expect_wait(cluster, "node3 may have writes that the others lack")
        assert ways_out(cluster)[0] == ("aisctl", "node", "unstandby", "node3")
        cluster.play("aisctl node unstandby node3")
        assert cluster.wait_for_primary() == "node1"


# Going on without the last primary, or without another current replica.


def test_restart_of_the_replicas_daemon_is_no_restart_of_its_server():
    with databases(3) as cluster:
        write(cluster)
        cluster.play("restart-daemon node2 1", "settle", "power-off node1")
        assert cluster.wait_for_primary()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("returns", [True, False])
def test_restarted_replicas_wait_for_the_last_primary(returns):
    with databases(3) as cluster:
        cluster["node2"].apply_rate = cluster["node3"].apply_rate = 0
        write(cluster)
        power_cycle(cluster, "node2", "node3")
        expect_wait(cluster, "node1 may have newer data. A restart of node2")
        assert ways_out(cluster) == [(Act.BRING_BACK, "node1"), promote("node2"), promote("node3")]
        if returns:
            cluster.play("power-on node1")
            assert cluster.wait_for_primary() == "node1"
            assert not cluster.lost_rows()
        else:
            force(cluster, "node3")


@pytest.mark.parametrize(("away", "successor"), [("node1", "node2"), ("node2", "node1")])
def test_replica_with_the_last_position_needs_no_other(away, successor):
    with databases(2) as cluster:
        write(cluster)
        cluster.play("aisctl service stop db", f"aisctl node standby {away}", "aisctl service start db")
        assert cluster.wait_for_primary() == successor


def test_last_position_holds_for_one_promotion():
    with databases(3) as cluster:
        cluster.play("aisctl service stop db", "aisctl service start db", "settle")
        cluster["node2"].apply_rate = cluster["node3"].apply_rate = 0
        write(cluster)
        power_cycle(cluster, "node2", "node3")
        expect_wait(cluster, "node1 may have newer data")


def test_absent_current_replica_is_awaited():
    with databases(3) as cluster:
        write(cluster)
        power_cycle(cluster, "node1", "node2")
        expect_wait(cluster, "node3 may have writes that the others lack")
        assert ways_out(cluster) == [(Act.BRING_BACK, "node3"), promote("node1"), promote("node2")]
        cluster.play("power-on node3")
        assert cluster.wait_for_primary() == "node1"


def test_unknown_position_counts_as_absent():
    with databases(3) as cluster:
        cluster["node3"].query_error = "Too many connections"
        cluster.play("power-off node1")
        expect_wait(cluster, "node3: the query of its position fails")
        assert "Too many connections" in cluster.health().reason
        assert (Act.REMOVE_CAUSE, "node3") in ways_out(cluster)
        cluster["node3"].query_error = ""
        assert cluster.wait_for_primary() == "node2"


def test_diverged_current_replicas_wait():
    with databases(2) as cluster:
        cluster.play("power-off node1", "power-off node2")
        cluster["node1"].write_as_root()
        cluster["node2"].write_as_root()
        power_cycle(cluster, "node1", "node2")
        expect_wait(cluster, "has writes that another lacks (node1: at 0-1-2; node2: at ")
        force(cluster, "node2")


def set_score(cluster, number, score):
    node = cluster.world.node(f"node{number}")
    request = Request(AttributeOperation.WRITE, node.name, "master-db.mariadb", score)
    AttributeCommands(node)._send(request, lambda output: None)
    cluster.play("settle")


def test_negative_score_bars_and_no_other_score_counts():
    with databases(4) as cluster:
        set_score(cluster, 2, "-1")
        set_score(cluster, 3, "0")
        set_score(cluster, 4, "500")
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node3"


# Stale replicas.


def restore_lone_primary(cluster):
    """Let node1 lose rows that the stale and absent node2 has."""
    backup = list(cluster["node1"].rows)
    write(cluster)
    cluster.play("shut-down node2", "settle", "power-off node1")
    cluster["node1"].rows = backup
    cluster.play("power-on node1")


@pytest.mark.tier("all")
def test_restored_primary_waits_for_an_absent_stale_replica():
    with databases(2) as cluster:
        restore_lone_primary(cluster)
        cluster.play("power-on node2", "run 30", "shut-down node2")
        expect_wait(cluster, "the stale replica on node2 may have writes that the current ones lack")
        assert ways_out(cluster) == [(Act.BRING_BACK, "node2"), promote("node1")]
        cluster.play("power-on node2")
        expect_wait(cluster, "the stale replica on node2 has writes that the current ones lack")
        assert ways_out(cluster) == [promote("node2"), promote("node1")]
        force(cluster, "node2")
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_forced_promotion_ends_the_stored_positions():
    with databases(3) as cluster:
        backup = list(cluster["node1"].rows)
        write(cluster)
        cluster.play("shut-down node3", "settle", "aisctl service stop db")
        cluster["node1"].rows, cluster["node2"].rows = list(backup), list(backup)
        cluster.play("aisctl service start db --no-wait")
        expect_wait(cluster, "the stale replica on node3 may have writes")
        force(cluster, "node1")
        cluster.play("settle", "aisctl service stop db", "aisctl service start db")
        assert cluster.wait_for_primary() == "node1"


@pytest.mark.tier("all")
def test_stored_position_follows_a_renamed_service():
    with databases(3) as cluster:
        backup = list(cluster["node1"].rows)
        write(cluster)
        cluster.play("shut-down node3", "settle", "aisctl service stop db")
        cluster["node1"].rows, cluster["node2"].rows = list(backup), list(backup)
        services = cluster.world.services
        services["sql"] = services.pop("db")
        cluster.play("aisctl config apply amf.conf", "aisctl service start sql --no-wait")
        assert cluster.wait_for_primary(30) is None
        assert cluster.health().name == "sql"
        assert "the stale replica on node3 may have writes" in cluster.health().reason


def test_diverged_stale_replica_blocks_nothing():
    with databases(2) as cluster:
        cluster["node2"].write_as_root()
        cluster["node2"].write_as_root()
        cluster["node1"].write()
        cluster.run(30)
        cluster.play("crash node1 db")
        assert cluster.wait_for_primary() == "node1"


def test_unacknowledged_rows_of_a_lost_primary_block_nothing():
    with databases(2) as cluster:
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write()
        cluster.run(2.5)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node2"
        cluster.play("settle", "crash node2 db")
        assert cluster.wait_for_primary() == "node2"


def test_write_that_only_a_stopped_replica_has_acknowledged_is_awaited():
    with databases(3) as cluster:
        cluster["node3"].link = Link.SILENT
        cluster["node1"].write()
        cluster.aisctl("node standby node2 --no-wait")
        assert cluster.wait(lambda: stored(cluster, 2) is not None, 3)
        cluster.play("power-off node1")
        expect_wait(cluster, "the stale replica on node2 may have writes")
        cluster.play("power-on node1")
        assert cluster.wait_for_primary() == "node1"


def test_position_is_stored_once_and_deleted_when_the_replica_is_current():
    with databases(2) as cluster:
        write(cluster)
        cluster.play("aisctl node standby node2", "settle")
        assert stored(cluster, 2) == "0-1-4"
        cluster.start_writer()
        cluster.run(20)
        before = dict(cluster.table().attributes.persistent())
        cluster.run(20)
        assert dict(cluster.table().attributes.persistent()) == before
        cluster.play("aisctl node unstandby node2")
        assert cluster.wait(lambda: stored(cluster, 2) is None)


# A member with the previous release.


def scores(cluster):
    attributes = cluster.table().attributes
    keys = (key for key in attributes if key.name.startswith("master-"))
    return {key.nodeid: attributes.value(key) for key in keys if attributes.value(key)}


def change_release(cluster, name, *, is_previous):
    cluster.world.node(name).is_previous_release = is_previous
    cluster.play(f"restart-daemon {name} 1", "settle")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("end", ["power-off", "shut-down"])
def test_replica_takes_over_when_the_last_member_with_the_previous_release_leaves(end):
    with databases(2) as cluster:
        change_release(cluster, "node1", is_previous=True)
        cluster.play("crash node2 db", "run 30")
        write(cluster)
        cluster.play(f"{end} node1")
        assert cluster.wait_for_primary() == "node2"
        assert not cluster.lost_rows()
