"""A primary that has lost the link to its clients and replicas, but not to the cluster, fails over."""

from contextlib import contextmanager
from math import inf

import pytest

from aisexec_tools.sim.cluster import mariadb_server
from aisexec_tools.sim.cluster.database import Link
from tests.conftest import variant
from tests.harness.shared.sim.databases import databases

ADDRESS = "192.0.2.26/24"
LINES = ("every = 2s", f"address = {ADDRESS}")
FAILOVER_MAX = 12
PROMOTE = "service promote db node2 --accept-data-loss"

agents = pytest.mark.parametrize("agent", ["mariadb", "redis"])
mostly_mariadb = pytest.mark.parametrize("agent", ["mariadb", variant("redis")])


@contextmanager
def busy(agent, count=2):
    with databases(count, agent, lines=LINES) as cluster:
        assert cluster.primary == "node1"
        cluster.start_writer()
        cluster.run(3)
        yield cluster


def set_carrier(cluster, name, *, is_up):
    kernel = cluster.world.node(name).guard.kernel
    cluster.world.site.do(lambda: kernel.set_carrier(ADDRESS, is_up=is_up))


def pull_cable(cluster, *, in_flight=True, link=Link.SILENT):
    """Cut node1 off. The client never gets the answer to a write that is in flight."""
    primary = cluster["node1"]
    primary.write_rate = 0
    set_carrier(cluster, "node1", is_up=False)
    for server in cluster.servers:
        server.link = link
    if in_flight:
        answered = len(primary.acknowledged)
        primary.write()
        del primary.acknowledged[answered:]


def plug_in(cluster):
    set_carrier(cluster, "node1", is_up=True)
    for server in cluster.servers:
        server.link = Link.UP


def fails_over(cluster, seconds=FAILOVER_MAX):
    return cluster.wait(lambda: cluster.primary not in (None, "node1"), seconds)


def assert_stays(cluster, seconds):
    assert not cluster.wait(lambda: cluster.primary != "node1", seconds)


def assert_recovers(cluster):
    assert cluster.wait(lambda: not any(one.reason for one in cluster.table().fitness.values()))
    assert cluster.wait(lambda: len(cluster.current()) == len(cluster.servers), 150), cluster.text()
    assert cluster.aisctl("status --wait").status == 0, cluster.text()
    assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@agents
@pytest.mark.parametrize("count", [2, variant(3)])
@pytest.mark.parametrize("in_flight", [True, False])
@pytest.mark.parametrize("link", [Link.SILENT, variant(Link.REFUSED)])
def test_primary_without_its_link_fails_over(agent, count, in_flight, link):
    with busy(agent, count) as cluster:
        pull_cable(cluster, in_flight=in_flight, link=link)
        assert fails_over(cluster), cluster.text("service why db")
        successor = cluster.primary
        assert not cluster.lost_rows()
        assert "has no carrier" in cluster.text("service history db")
        assert not cluster.wait(lambda: cluster.primary != successor, 15)
        plug_in(cluster)
        assert_recovers(cluster)
        assert cluster.primary == successor


@pytest.mark.parametrize("delay", [variant(seconds) for seconds in range(10)])
def test_ping_of_an_idle_redis_does_not_prevent_the_failover(delay):
    with busy("redis") as cluster:
        cluster.play("slow node1 demote 2")
        cluster.run(delay)
        pull_cable(cluster, in_flight=False)
        assert fails_over(cluster, FAILOVER_MAX + 2)
        assert not cluster.lost_rows()


@mostly_mariadb
def test_short_outage_moves_nothing(agent):
    with busy(agent) as cluster:
        starts = cluster["node1"].starts
        pull_cable(cluster)
        cluster.run(2)
        set_carrier(cluster, "node1", is_up=True)
        cluster.run(1.5)  # TCP repeats its segment only now
        plug_in(cluster)
        assert_stays(cluster, 10)
        assert cluster["node1"].starts == starts
        assert_recovers(cluster)


@agents
@pytest.mark.parametrize("count", [2, variant(3)])
@pytest.mark.parametrize("outage", [4.5, *map(variant, [0.3, 1, 2, 3, 3.5, 4, 5, 5.5, 6, 7, 8, 10, 12])])
def test_link_that_returns_at_any_stage_loses_no_row(agent, count, outage):
    with busy(agent, count) as cluster:
        cluster.play("slow node1 demote 1", "slow node1 stop 1", "slow node2 promote 1")
        pull_cable(cluster)
        cluster.run(outage)
        plug_in(cluster)
        cluster.start_writer()
        cluster.run(20)
        assert_recovers(cluster)


@agents
def test_replica_that_still_receives_gets_a_planned_move(agent):
    with busy(agent) as cluster:
        starts = cluster["node1"].starts
        set_carrier(cluster, "node1", is_up=False)
        assert fails_over(cluster, 4)
        assert cluster["node1"].starts == starts
        assert not cluster.lost_rows()


@pytest.mark.parametrize("delay", [0, *map(variant, range(1, 10))])
def test_idle_redis_whose_replica_answers_over_another_link_gets_a_planned_move(delay):
    with busy("redis") as cluster:
        cluster.stop_writer()
        cluster.run(delay)
        starts = cluster["node1"].starts
        set_carrier(cluster, "node1", is_up=False)
        assert fails_over(cluster)
        assert (cluster["node1"].runs, cluster["node1"].starts) == (True, starts)
        assert not cluster.lost_rows()


@mostly_mariadb
def test_replica_that_receives_slowly_is_awaited(agent):
    with busy(agent) as cluster:
        cluster.stop_writer()
        cluster["node2"].receive_rate = 10
        cluster["node1"].write(60)
        set_carrier(cluster, "node1", is_up=False)
        assert fails_over(cluster, 15)
        assert cluster["node2"].has_applied(cluster["node1"].rows)


def test_lag_during_the_outage_makes_no_replica_stale(monkeypatch):
    monkeypatch.setattr(mariadb_server, "SEMI_SYNC_TIMEOUT", 60.0)
    with busy("mariadb") as cluster:
        lose_both_links(cluster)
        cluster.run(15)
        assert cluster.current() == ["node1", "node2"]
        set_carrier(cluster, "node2", is_up=True)
        assert fails_over(cluster)
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_successor_applies_its_backlog_first():
    with busy("mariadb") as cluster:
        cluster["node2"].apply_rate = 0
        cluster.run(10)
        pull_cable(cluster)
        assert not fails_over(cluster, 20)
        cluster["node2"].apply_rate = inf
        assert fails_over(cluster, 15), cluster.text("service why db")
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
@pytest.mark.parametrize("keeps_writing", [False, variant(True)])
def test_primary_stays_if_only_a_diverged_replica_has_its_last_writes(keeps_writing):
    with busy("mariadb", 3) as cluster:
        cluster["node3"].write_as_root()
        assert cluster.wait(lambda: cluster.current() == ["node1", "node2"])
        set_carrier(cluster, "node1", is_up=False)
        cluster["node2"].link = Link.SILENT
        cluster["node1"].write(5)
        if keeps_writing:
            assert cluster.wait(lambda: cluster.current() == ["node1"], 20)
        cluster.stop_writer()
        assert_stays(cluster, 8)


def stop_waiting(cluster):
    cluster["node1"].waits = False
    pull_cable(cluster)
    cluster["node1"].write()


def lose_both_links(cluster):
    set_carrier(cluster, "node2", is_up=False)
    pull_cable(cluster)


def let_replica_turn_stale(cluster):
    cluster["node2"].link = Link.SILENT
    assert cluster.wait(lambda: cluster.current() == ["node1"])
    pull_cable(cluster)


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("agent", "fault"),
    [
        ("mariadb", stop_waiting),
        ("redis", lose_both_links),
        pytest.param("mariadb", lose_both_links, marks=pytest.mark.tier("all")),
        pytest.param("mariadb", let_replica_turn_stale, marks=pytest.mark.tier("all")),
        pytest.param("redis", let_replica_turn_stale, marks=pytest.mark.tier("all")),
    ],
)
@pytest.mark.parametrize("is_forced", [True, variant(False)])
def test_nothing_moves_without_a_safe_successor_unless_it_is_forced(agent, fault, is_forced):
    with busy(agent) as cluster:
        fault(cluster)
        assert_stays(cluster, 20)
        if not is_forced:
            plug_in(cluster)
            set_carrier(cluster, "node2", is_up=True)
            assert_recovers(cluster)
            return
        assert PROMOTE in cluster.text("service move db node2")
        assert PROMOTE in cluster.text()
        watch_for_two_primaries(cluster)
        command = cluster.aisctl(PROMOTE)
        assert command.status == 0, command.errors
        assert cluster.primary == "node2"
        assert not cluster.wait(lambda: cluster.primary != "node2", 30)
        assert cluster.current() == ["node2"]


def watch_for_two_primaries(cluster):
    assert sum(server.is_primary for server in cluster.servers) <= 1
    cluster.later(0.02, lambda: watch_for_two_primaries(cluster))


@pytest.mark.tier("all")
def test_forced_promotion_outlasts_the_stop_of_a_dependent():
    with busy("mariadb") as cluster:
        cluster.world.services["shop"] = ["agent = ocf:heartbeat:Dummy", "after = db"]
        cluster.play("aisctl config apply amf.conf", "settle", "slow node1 stop 3", "slow node2 stop 3")
        stop_waiting(cluster)
        cluster.run(10)
        assert cluster.aisctl(PROMOTE).status == 0
        assert fails_over(cluster)


@mostly_mariadb
def test_forced_promotion_is_refused_beside_a_primary_with_a_link(agent):
    with busy(agent) as cluster:
        assert "use move" in cluster.text(PROMOTE)


@mostly_mariadb
def test_maintenance_keeps_a_primary_without_its_link(agent):
    with busy(agent) as cluster:
        assert cluster.aisctl("maintenance on --service db").status == 0
        pull_cable(cluster)
        assert_stays(cluster, 8)
        assert cluster.aisctl(PROMOTE).status == 1


@pytest.mark.tier("all")
def test_redis_stays_if_the_most_advanced_replica_has_lost_its_link_too():
    with busy("redis", 3) as cluster:
        cluster["node2"].link = Link.SILENT
        cluster.run(1)
        set_carrier(cluster, "node3", is_up=False)
        pull_cable(cluster)
        assert_stays(cluster, 15)
        plug_in(cluster)
        set_carrier(cluster, "node3", is_up=True)
        assert_recovers(cluster)
