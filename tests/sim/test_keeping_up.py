"""A MariaDB or Redis replica that does not keep up is stale, and the status says why."""

from math import inf

import pytest

from aisexec.services.failover.amf.table.positions import final, has_reported_final, reported
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.database import Link
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

BOTH = ["node1", "node2"]
POLLS = 4.5
"""The primary's next query, and the replica's."""

each_database = pytest.mark.parametrize("agent", ["mariadb", "redis"])


def turns_stale(cluster, seconds, name="node2"):
    return cluster.wait(lambda: name not in cluster.current("node1"), seconds)


def turns_current(cluster, seconds, name="node2"):
    return cluster.wait(lambda: name in cluster.current("node1"), seconds)


def degraded_by(cluster):
    health = cluster.health()
    assert health.state is Health.DEGRADED
    return health.reason


def is_healthy(cluster):
    return cluster.aisctl("status --wait").status == 0


@pytest.mark.tier("all")
@pytest.mark.parametrize(("agent", "limit"), [("mariadb", 5), ("redis", 30)])
def test_replica_that_receives_nothing_is_stale_after_the_limit_and_current_when_level(agent, limit):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        assert not turns_stale(cluster, 10)
        cluster["node2"].link = Link.SILENT
        assert not turns_stale(cluster, limit)
        assert turns_stale(cluster, POLLS)
        assert "node2: its replica lacks writes that the primary on node1 had" in degraded_by(cluster)
        assert "ago, and its data is out of date" in degraded_by(cluster)
        why = cluster.text("service why db")
        assert "its data is out of date; its replica lacks writes" in why
        assert "connection to the database's port of node1" in why
        assert not turns_current(cluster, 15)
        cluster["node2"].link = Link.UP
        assert turns_current(cluster, 2 * POLLS)
        assert is_healthy(cluster)


@pytest.mark.tier("all")
def test_replica_that_cannot_connect_after_a_reboot_stays_stale():
    with databases(2) as cluster:
        cluster.start_writer()
        cluster.play("shut-down node2")
        assert cluster.wait(lambda: not cluster.world.node("node2").serving)
        cluster["node2"].link = Link.REFUSED
        cluster.play("settle", "power-on node2", "settle")
        assert not turns_current(cluster, 10)
        assert cluster.aisctl("status --wait").status == 1
        assert "does not follow the primary on node1 (error 2003" in degraded_by(cluster)
        cluster["node2"].link = Link.UP
        assert turns_current(cluster, 70)


@pytest.mark.tier("all")
def test_server_that_restarts_between_two_monitors_degrades_until_the_next_step_is_taken():
    with databases(2) as cluster:
        cluster["node2"].respawn()
        assert not turns_stale(cluster, 20), "an idle primary has nothing that the replica lacks"
        assert "node2: its replica does not follow the primary on node1" in degraded_by(cluster)
        assert "aisctl service restart db/node2" in cluster.health().next_step
        cluster.start_writer()
        assert turns_stale(cluster, 5 + POLLS)
        assert cluster.aisctl("service restart db/node2").status == 0
        assert is_healthy(cluster)
        assert cluster.current() == BOTH


def test_restart_that_discards_acknowledged_writes_makes_a_replica_stale_at_once():
    with databases(2) as cluster:
        cluster["node2"].apply_rate = 0
        cluster["node1"].write(20)
        cluster.run(1)
        cluster["node2"].respawn()
        assert turns_stale(cluster, POLLS)


def test_redis_replica_without_a_connection_degrades_the_service_at_once():
    with databases(2, "redis") as cluster:
        cluster["node2"].link = Link.REFUSED
        cluster.run(2.5)
        assert "node2: its replica does not follow the primary on node1" in degraded_by(cluster)
        assert cluster.health().standby == ()


def test_primary_that_does_not_flush_its_commits_degrades_the_service():
    with databases(2) as cluster:
        cluster["node1"].flush_setting = 2
        cluster.run(5)
        assert "innodb_flush_log_at_trx_commit" in degraded_by(cluster)
        assert "on_active" in cluster.health().next_step
        cluster["node1"].flush_setting = 3
        cluster.run(2.5)
        assert is_healthy(cluster)


@pytest.mark.tier("all")
def test_backlog_is_lag_but_makes_no_replica_stale():
    with databases(2) as cluster:
        cluster["node2"].apply_rate = 0
        cluster.start_writer()
        assert not turns_stale(cluster, 40)
        health = cluster.health()
        assert health.state is Health.HEALTHY
        assert health.lag["node2"]["received"] == 0
        assert 40 - POLLS <= health.lag["node2"]["applied"] <= 40
        assert "REPLICA RECEIVE LAG APPLY LAG node2 0 s 3" in cluster.text("service show db")
        cluster["node2"].apply_rate = 1000
        cluster.run(POLLS)
        assert cluster.health().lag == {"node2": {"received": 0, "applied": 0}}


def test_stopped_sql_thread_is_named_with_its_error():
    with databases(2) as cluster:
        cluster["node2"].stop_sql_thread("Duplicate key")
        cluster.run(5)
        assert "stopped applying writes (error 1205: Duplicate key)" in degraded_by(cluster)
        assert "START SLAVE SQL_THREAD" in cluster.health().next_step


@pytest.mark.tier("all")
@pytest.mark.parametrize("name", BOTH)
@pytest.mark.parametrize(
    ("agent", "fault"), [("mariadb", ("query_error", "Access denied")), ("redis", ("query_time", inf))]
)
def test_unknown_position_degrades_the_service_but_makes_no_replica_stale(agent, name, fault):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        setattr(cluster[name], *fault)
        assert not turns_stale(cluster, 45)
        assert name in (reason := degraded_by(cluster))
        assert "its server's position is unknown" in reason
        assert cluster.health().lag == {}


@pytest.mark.tier("all")
@pytest.mark.parametrize("name", BOTH)
def test_slow_query_neither_makes_a_replica_stale_nor_keeps_it_so(name):
    with databases(2) as cluster:
        cluster.start_writer()
        cluster[name].query_time = 7
        assert not turns_stale(cluster, 40)
        cluster["node2"].link = Link.SILENT
        assert turns_stale(cluster, 30)
        cluster["node2"].link = Link.UP
        assert turns_current(cluster, 40)


def test_write_without_waiting_makes_even_a_replica_with_an_unknown_position_stale():
    with databases(2) as cluster:
        cluster["node2"].query_time = inf
        cluster["node2"].link = Link.SILENT
        cluster.start_writer()
        assert not turns_stale(cluster, 9.5)
        assert turns_stale(cluster, 3)


@pytest.mark.tier("all")
def test_replica_within_the_limit_stays_stale_until_the_primary_waits_again():
    with databases(2) as cluster:
        cluster["node2"].link = Link.SILENT
        cluster.start_writer()
        assert cluster.wait(lambda: not cluster["node1"].waits, 15)
        cluster["node2"].receive_rate = 10
        cluster["node2"].link = Link.UP
        assert not turns_current(cluster, 30)
        assert not cluster["node1"].waits
        assert cluster.health().lag["node2"]["received"] < 5
        cluster["node2"].receive_rate = inf
        assert turns_current(cluster, 2 * POLLS)


@pytest.mark.tier("all")
def test_asynchronous_replica_is_current_within_the_limit():
    with databases(2) as cluster:
        cluster["node1"].set_semi_sync(is_enabled=False)
        cluster.start_writer()
        assert not turns_stale(cluster, 20)
        cluster["node2"].link = Link.SILENT
        assert turns_stale(cluster, 5 + POLLS)
        cluster["node2"].link = Link.UP
        assert turns_current(cluster, 2 * POLLS)


@pytest.mark.tier("all")
def test_primary_that_stops_answering_makes_no_replica_stale_until_it_passes_a_check():
    """Its last position has a write that still waits for the replica, and that a crash would discard."""
    with databases(2, lines=("every = 60s",)) as cluster:
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write(1)
        cluster.run(2.5)
        cluster["node1"].query_time = inf
        assert not turns_stale(cluster, 30)
        assert cluster.table().positions[1].is_behind
        assert turns_stale(cluster, 60)


@pytest.mark.tier("all")
@pytest.mark.parametrize(("agent", "limit"), [("mariadb", 5), ("redis", 30)])
@pytest.mark.parametrize("fault", [("query_error", "Too many connections"), ("query_time", inf)])
def test_replica_that_does_not_follow_is_stale_although_the_primarys_query_fails(agent, limit, fault):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        setattr(cluster["node1"], *fault)
        assert not turns_stale(cluster, 80)
        cluster["node2"].link = Link.REFUSED
        assert not turns_stale(cluster, limit)
        assert turns_stale(cluster, 2 + POLLS)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary(30) is None


@pytest.mark.tier("all")
@each_database
def test_crash_of_an_idle_primary_makes_no_replica_stale(agent):
    with databases(2, agent, lines=("every = 60s",)) as cluster:
        cluster["node2"].link = Link.REFUSED
        cluster.run(5 if agent == "redis" else 70)
        cluster.play("crash node1 db")
        assert not turns_stale(cluster, 40)


@pytest.mark.tier("all")
def test_diverged_replica_never_becomes_current():
    with databases(2) as cluster:
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write(1)
        assert turns_stale(cluster, 5 + POLLS)
        cluster["node2"].query_error = "Access denied"
        cluster["node2"].link = Link.UP
        cluster.run(5)
        cluster["node2"].link = Link.SILENT  # the link seems to be up, and the replica lacks nothing
        cluster["node2"].write_as_root()
        cluster["node2"].query_error = ""
        assert not turns_current(cluster, 20)
        assert "node2: its replica has diverged" in degraded_by(cluster)
        assert "copy of the primary's" in cluster.health().next_step


def test_current_replica_is_stale_once_it_has_diverged():
    with databases(2, lines=("every = 60s",)) as cluster:
        cluster["node2"].write_as_root()
        cluster["node1"].write(1)
        assert turns_stale(cluster, POLLS)


def test_one_of_two_replicas_is_stale_while_the_primary_waits_for_the_other():
    with databases(3) as cluster:
        cluster.start_writer()
        cluster["node3"].link = Link.SILENT
        assert turns_stale(cluster, 5 + POLLS, "node3")
        assert cluster.current("node1") == BOTH
        assert "On node3, its replica lacks writes" in degraded_by(cluster)
        assert cluster.health().standby == ("node2",)


@pytest.mark.tier("all", after=1)
@each_database
@pytest.mark.parametrize("name", BOTH)
def test_restart_of_a_daemon_ends_healthy(agent, name):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        cluster.play(f"restart-daemon {name} 1", "settle")
        assert is_healthy(cluster)
        assert cluster.current() == BOTH


def test_position_is_final_only_once_the_primary_has_ended():
    with databases(2) as cluster:
        cluster.start_writer()
        table = cluster.table("node2")
        unit = table.cluster.units[1]
        assert reported(table, unit)
        assert not has_reported_final(table, unit)
        cluster.play("power-off node1")
        assert cluster.wait(lambda: final(table, unit))
        assert not table.may_be_active(0)
        assert cluster.wait(lambda: table.actives(0) == [1])
        assert not has_reported_final(table, unit)


@pytest.mark.tier("all", after=1)
@each_database
def test_reports_under_a_writer_schedule_nothing(agent, monkeypatch):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        cluster.run(10)
        table = cluster.table()
        before = table.positions[0]
        marked = []
        monkeypatch.setattr(type(table), "mark_group", lambda _, group: marked.append(group))
        cluster.run(20)
        assert table.positions[0] != before
        assert not marked
