"""A successor gets post-demote, and is promoted, only once it has applied all that it can get."""

import pytest

from aisexec.exit_limits import GAIN_WAIT_MAX, POSITION_RETRY_TIME, RECEIPT_WAIT_MAX
from aisexec.services.failover.amf.table.last_position import last_position
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.database import Link
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

AGENTS = ["mariadb", "redis"]
FORCE = "service promote db node2 --accept-data-loss"


def lock_table(cluster, name="node2", *, is_parallel=False):
    """Let a replica receive 300 acknowledged rows that it cannot apply."""
    replica = cluster[name]
    replica.apply_rate = 0
    replica.is_parallel = is_parallel
    cluster["node1"].write(300)
    cluster.run(1)
    return replica


def fall_behind(cluster, rows, rate):
    """Let the primary acknowledge rows that node2 receives at this rate."""
    if hasattr(cluster["node1"], "set_semi_sync"):
        cluster["node1"].set_semi_sync(is_enabled=False)
    cluster["node2"].receive_rate = rate
    cluster["node1"].write(rows)


def begin_shutdown(cluster, name="node1"):
    """Begin a shutdown, and return the seconds until the node's server has stopped."""
    began = cluster.now
    stopped = []

    def watch():
        if cluster[name].runs:
            cluster.later(0.1, watch)
        else:
            stopped.append(cluster.now - began)

    watch()
    cluster.play(f"shut-down {name}")
    assert cluster.wait(lambda: stopped, 120)
    return stopped[0]


# After a loss.


@pytest.mark.tier("all")
@pytest.mark.parametrize("is_parallel", [False, True])
@pytest.mark.parametrize("event", ["power-off node1", "shut-down node1"])
def test_lock_on_the_replica_delays_the_failover_and_loses_no_row(event, is_parallel):
    with databases() as cluster:
        replica = lock_table(cluster, is_parallel=is_parallel)
        cluster.play(event)
        cluster.run(170)
        assert (cluster.primary, len(replica.relay_log)) == (None, 300)
        text = cluster.text("service why db")
        assert "Its promotion on node2 waits until that replica has applied its relay log." in text
        assert FORCE in text
        replica.apply_rate = 1000
        assert cluster.wait_for_primary(5) == "node2"
        assert not cluster.lost_rows()


def test_standby_with_parallel_workers_and_a_lock_loses_no_row():
    with databases() as cluster:
        replica = lock_table(cluster, is_parallel=True)
        cluster.later(30, lambda: setattr(replica, "apply_rate", 1000))
        cluster.aisctl("node standby node1")
        cluster.run(40)
        assert cluster.primary
        assert not cluster.lost_rows()


def test_operator_ends_the_wait_at_once():
    with databases() as cluster:
        lock_table(cluster)
        cluster.play("power-off node1")
        cluster.run(30)
        began = cluster.now
        assert cluster.aisctl(FORCE).status == 0
        assert cluster.wait_for_primary(5) == "node2"
        assert cluster.now < began + 5
        assert len(cluster.lost_rows()) == 300


@pytest.mark.parametrize("event", ["power-off node1", "shut-down node1"])
def test_last_primary_that_returns_ends_the_wait(event):
    with databases() as cluster:
        lock_table(cluster)
        cluster.play(event)
        cluster.run(30)
        cluster.play("power-on node1")
        assert cluster.wait_for_primary() == "node1"
        assert not cluster.lost_rows()


def test_wait_outlasts_a_restart_of_the_daemon():
    with databases(3) as cluster:
        cluster["node3"].apply_rate = 0
        replica = lock_table(cluster, is_parallel=True)
        cluster.play("power-off node1")
        cluster.run(30)
        cluster.play("restart-daemon node2 1")
        cluster.run(30)
        assert (cluster.primary, len(replica.relay_log)) == (None, 300)
        replica.apply_rate = 1000
        assert cluster.wait_for_primary(5) == "node2"
        assert not cluster.lost_rows()


def test_backlog_of_another_replica_does_not_delay_the_successor():
    with databases(3) as cluster:
        lock_table(cluster, "node2", is_parallel=True)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary(20) == "node3"
        assert not cluster.lost_rows()


def test_status_names_the_error_of_a_stopped_sql_thread():
    with databases() as cluster:
        replica = lock_table(cluster)
        cluster.play("power-off node1")
        replica.stop_sql_thread("Table 'shop.orders' is full")
        cluster.run(60)
        health = cluster.health()
        assert (health.state, health.in_transition) == (Health.FAILED, False)
        assert "Its SQL thread has stopped" in health.reason
        assert "Table 'shop.orders' is full" in health.reason
        assert "START SLAVE SQL_THREAD" in cluster.text("service why db")
        replica.apply_rate = 1000
        replica.start_threads()
        assert cluster.wait_for_primary(5) == "node2"
        assert not cluster.lost_rows()


def test_stop_of_the_service_lets_the_replica_apply_its_relay_log():
    with databases() as cluster:
        replica = lock_table(cluster, is_parallel=True)
        replica.apply_rate = 30
        cluster.aisctl("service stop db")
        assert cluster.wait(lambda: not replica.runs)
        assert not cluster.lost_rows("node2")


# Failed checks.


@pytest.mark.parametrize("lead", [0, 3])
def test_failed_check_restarts_no_replica_until_a_successor_is_promoted(lead):
    with databases() as cluster:
        replica = lock_table(cluster)
        starts = replica.starts
        cluster.play("fail node2 monitor 1 20")
        cluster.run(lead)
        cluster.play("power-off node1")
        cluster.run(35)
        assert (replica.starts, len(replica.relay_log)) == (starts, 300)
        replica.apply_rate = 1000
        assert cluster.wait_for_primary(5) == "node2"
        assert not cluster.lost_rows()


@pytest.mark.parametrize("agent", AGENTS)
def test_failed_check_restarts_a_replica_beside_a_primary_that_answers(agent):
    with databases(2, agent) as cluster:
        starts = cluster["node2"].starts
        cluster.play("fail node2 monitor 1 2")
        assert cluster.wait(lambda: cluster["node2"].starts > starts, 30)
        assert cluster.primary == "node1"


def test_failed_check_restarts_a_replica_whose_server_does_not_answer():
    with databases() as cluster:
        replica = lock_table(cluster)
        starts = replica.starts
        cluster.play("power-off node1")
        cluster.run(20)
        replica.query_error = "Can't connect to local server"
        cluster.play("fail node2 monitor 1 1")
        assert cluster.wait(lambda: replica.starts > starts, 10)


# A shutdown.


@pytest.mark.parametrize("agent", AGENTS)
def test_shutdown_waits_while_the_replica_gains(agent):
    with databases(2, agent) as cluster:
        fall_behind(cluster, rows=200, rate=10)
        assert 19 < begin_shutdown(cluster) < 25
        assert cluster.wait_for_primary(10) == "node2"
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("agent", AGENTS)
@pytest.mark.parametrize(
    ("link", "limit"), [(Link.UP, RECEIPT_WAIT_MAX), (Link.SILENT, GAIN_WAIT_MAX), (Link.REFUSED, 1)]
)
def test_replica_without_the_last_writes_is_stale_and_the_service_waits_for_the_node(agent, link, limit):
    with databases(2, agent) as cluster:
        cluster["node2"].link = link
        fall_behind(cluster, rows=1000, rate=10)
        assert limit - 1 < begin_shutdown(cluster) < limit + 4
        cluster.run(30)
        assert (cluster.primary, cluster.current()) == (None, ["node1"])
        assert "node1 may have newer data" in cluster.health().reason
        cluster["node2"].link = Link.UP
        cluster.play("power-on node1")
        assert cluster.wait_for_primary() == "node1"
        assert not cluster.lost_rows()


@pytest.mark.parametrize("agent", AGENTS)
def test_shutdown_hands_over_to_the_replica_that_has_the_last_writes(agent):
    with databases(3, agent) as cluster:
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write(10)
        begin_shutdown(cluster)
        assert cluster.wait_for_primary(10) == "node3"
        assert not cluster.lost_rows()


@pytest.mark.parametrize("agent", ["mariadb", pytest.param("redis", marks=pytest.mark.tier("test"))])
def test_replica_that_did_not_answer_is_compared_with_the_last_position_later(agent):
    with databases(2, agent) as cluster:
        replica = cluster["node2"]
        replica.query_error = "Too many connections"
        cluster.run(3)
        replica.link = Link.SILENT
        fall_behind(cluster, rows=10, rate=0)
        begin_shutdown(cluster)
        assert "node2" in cluster.current()
        replica.query_error = ""
        cluster.run(30)
        assert cluster.primary is None
        assert FORCE in cluster.text("service why db")
        assert cluster.aisctl(FORCE).status == 0
        assert cluster.wait_for_primary(5) == "node2"


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", AGENTS)
def test_primary_that_loses_power_during_its_wait_is_still_awaited(agent):
    with databases(2, agent) as cluster:
        fall_behind(cluster, rows=1000, rate=10)
        cluster.later(0, cluster.world.node("node1").leave)
        cluster.run(8)
        assert "waits until the replicas have received its last writes" in cluster.health().reason
        cluster.play("power-off node1")
        cluster.run(60)
        assert cluster.primary is None
        cluster.play("power-on node1")
        assert cluster.wait_for_primary() == "node1"


@pytest.mark.tier("all")
def test_shutdown_of_all_nodes_gives_the_replica_the_last_writes():
    with databases(3, "redis") as cluster:
        fall_behind(cluster, rows=260, rate=10)
        for node in cluster.world.agents:
            cluster.later(0, node.leave)
        assert cluster.wait(lambda: not any(node.up for node in cluster.world.agents), 40)
        assert not cluster.lost_rows("node2")


@pytest.mark.tier("all")
def test_wait_does_not_outlast_the_lease():
    with databases(3, "redis", is_fenced=False) as cluster:
        cluster["node3"].receive_rate = 10
        fall_behind(cluster, rows=1000, rate=10)
        cluster.later(0, cluster.world.node("node1").leave)
        cluster.run(3)
        cluster.play("isolate node1")
        assert cluster.wait(lambda: not cluster["node1"].runs, 15)
        cluster.run(60)
        assert cluster.primary is None


@pytest.mark.parametrize("agent", AGENTS)
def test_daemon_that_is_killed_during_the_wait_loses_no_row(agent):
    with databases(2, agent) as cluster:
        fall_behind(cluster, rows=100, rate=10)
        cluster.aisctl("service stop db --no-wait")
        cluster.run(3)
        cluster.play("kill-daemon node1 1", "settle", "aisctl service start db")
        assert cluster.wait_for_primary()
        assert not cluster.lost_rows()


@pytest.mark.parametrize("agent", AGENTS)
def test_primary_whose_query_fails_is_succeeded_as_after_a_loss(agent):
    with databases(2, agent) as cluster:
        cluster["node1"].query_error = "Too many connections"
        assert begin_shutdown(cluster) < POSITION_RETRY_TIME + 4
        assert cluster.wait_for_primary(10) == "node2"


@pytest.mark.parametrize("agent", AGENTS)
def test_shutdown_outlasts_a_few_failed_queries(agent):
    with databases(2, agent) as cluster:
        fall_behind(cluster, rows=100, rate=10)
        cluster["node1"].query_error = "Too many connections"
        cluster.later(3, lambda: setattr(cluster["node1"], "query_error", ""))
        begin_shutdown(cluster)
        assert cluster.wait_for_primary(10) == "node2"
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("agent", AGENTS)
def test_shutdown_without_an_answer_leaves_a_replica_stale_that_lacks_an_earlier_one(agent):
    with databases(2, agent) as cluster:
        fall_behind(cluster, rows=10, rate=0)
        cluster.run(3)
        cluster["node1"].query_error = "Too many connections"
        cluster.run(35)
        begin_shutdown(cluster)
        cluster.run(10)
        assert (cluster.primary, cluster.current()) == (None, ["node1"])


def begin_demotion(cluster, command):
    cluster.play(f"aisctl {command} --no-wait", "until node1 pre-demote")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("agent", AGENTS)
@pytest.mark.parametrize("command", ["service move db node2", "node standby node1"])
@pytest.mark.parametrize("fault", ["query", "kill-daemon", "restart-daemon"])
def test_move_without_a_last_position_leaves_no_row_on_the_old_primary(fault, command, agent):
    with databases(2, agent) as cluster:
        begin_demotion(cluster, command)
        cluster["node2"].link = Link.SILENT
        fall_behind(cluster, rows=10, rate=0)
        if fault == "query":
            cluster["node1"].query_error = "Too many connections"
        else:
            cluster.play("until node1 demote", f"{fault} node1 1")
        cluster.run(40)
        assert cluster.primary == "node1"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", AGENTS)
def test_move_to_a_level_replica_outlasts_the_old_primarys_daemon(agent):
    with databases(2, agent) as cluster:
        begin_demotion(cluster, "node standby node1")
        cluster.play("until node1 demote", "kill-daemon node1 1", "run 20")
        assert cluster.primary == "node2"


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", AGENTS)
def test_last_position_outlasts_a_rename(agent):
    with databases(3, agent) as cluster:
        for name in "node2", "node3":
            cluster[name].query_error = "Too many connections"
            cluster[name].link = Link.SILENT
        cluster.run(3)
        fall_behind(cluster, rows=10, rate=0)
        begin_shutdown(cluster)
        assert cluster.wait(lambda: cluster.world.node("node3").serving)  # the new ring may be forming
        group = cluster.table().cluster.groups[0]
        before = last_position(cluster.table(), group)
        cluster.world.services["shop"] = cluster.world.services.pop("db")
        cluster.play("aisctl config apply amf.conf", "run 20")
        group = cluster.table().cluster.groups[0]
        assert group.label == "shop"
        assert last_position(cluster.table(), group) == before is not None


@pytest.mark.parametrize("agent", AGENTS)
def test_restart_of_a_primary_with_an_address_waits_for_the_replica(agent):
    with databases(2, agent, lines=("every = 2s", "address = 192.0.2.12/24")) as cluster:
        starts = cluster["node1"].starts
        fall_behind(cluster, rows=30, rate=10)
        cluster.aisctl("service restart db/node1 --no-wait")
        assert cluster.wait(lambda: not cluster["node1"].runs or cluster["node1"].starts > starts)
        assert not cluster.lost_rows("node2")
        assert cluster.wait_for_primary() == "node1"


def test_last_position_is_void_once_that_primary_is_promoted_again():
    with databases() as cluster:
        cluster["node1"].write(5)
        cluster.play("aisctl service stop db", "settle")
        assert last_position(cluster.table(), cluster.table().cluster.groups[0]) == cluster["node1"].gtid
        cluster.play("aisctl service start db", "settle")
        assert cluster.primary == "node1"
        assert last_position(cluster.table(), cluster.table().cluster.groups[0]) is None
