"""Neither a write on a replica nor a loaded dump keeps MariaDB down, and the advice gives up the least."""

import json

import pytest

from aisexec.services.failover.amf.replica.poller import Poller
from aisexec.services.failover.amf.table.positions import stale_key
from aisexec_ipc.status.advice import Fact
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.agents import META, notification_of
from aisexec_tools.sim.cluster.database import Link
from aisexec_tools.sim.cluster.software import Software
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

FOREIGN_GTID = "7-9-1000"


def diverge(cluster, name, seconds=10):
    cluster.start_writer()
    cluster.run(1)
    cluster[name].write_as_root()
    cluster.run(seconds)
    assert cluster[name].relay_log


@pytest.fixture
def keeps_receiving(monkeypatch):
    """Leave a diverged replica's IO thread running, as a failed command does."""
    monkeypatch.setattr(Poller, "stop_receiving", lambda poller: None)


def promotions(cluster):
    """Return the advised promotions by their nodes, in the order of the status."""
    return {step.argv[4]: step for step in cluster.health().advice.steps if "promote" in step.argv}


# A write on a replica.


@pytest.mark.tier("all")
@pytest.mark.parametrize("seconds", [10, 0.3], ids=["stale", "still current"])
@pytest.mark.parametrize("end", ["power-off node1", "crash node1 db", "aisctl service move db node3"])
def test_diverged_replica_blocks_nothing(end, seconds):
    with databases(3) as cluster:
        diverge(cluster, "node2", seconds)
        cluster.play(end)
        assert cluster.wait_for_primary() in (("node1", "node3") if "crash" in end else ("node3",))
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seconds", [10, 0.3], ids=["stale", "still current"])
def test_crashed_primary_returns_beside_its_diverged_replica(seconds):
    with databases(2) as cluster:
        diverge(cluster, "node2", seconds)
        cluster.play("crash node1 db")
        assert cluster.wait_for_primary() == "node1"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
@pytest.mark.usefixtures("keeps_receiving")
def test_primary_that_restarts_is_awaited_for_writes_that_only_a_diverged_replica_has():
    with databases(3) as cluster:
        diverge(cluster, "node2", 5)
        cluster["node3"].link = Link.SILENT
        cluster.play("run 1", "slow node1 start 3", "crash node1 db")
        assert cluster.wait_for_primary(30) == "node1"
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("in_maintenance", [False, True], ids=["at once", "in maintenance"])
@pytest.mark.parametrize("own_writes", [1, 300])
@pytest.mark.parametrize("is_forced", [False, True], ids=["primary returns", "forced"])
def test_failover_waits_for_writes_that_only_a_diverged_replica_has(is_forced, own_writes, in_maintenance):
    with databases(3) as cluster:
        if in_maintenance:
            cluster.play("aisctl maintenance on --service db")
        for _ in range(own_writes):
            cluster["node2"].write_as_root()
        cluster["node1"].write(2)
        cluster.run(10 * in_maintenance)
        cluster["node3"].link = Link.SILENT
        cluster["node1"].write(3)
        cluster.play("power-off node1")
        if in_maintenance:
            cluster.play("run 15", "aisctl maintenance off --service db")
        assert cluster.wait_for_primary(30) is None
        assert len(cluster.lost_rows("node3")) == 3
        assert "node2 has writes that the current ones lack" in cluster.health().reason
        steps = promotions(cluster)
        assert list(steps) == ["node3", "node2"]
        assert steps["node3"].purpose == "to give up 3 or more transactions"
        cluster["node3"].link = Link.UP
        cluster.play(" ".join(steps["node3"].argv) if is_forced else "power-on node1")
        assert cluster.wait_for_primary() == ("node3" if is_forced else "node1")
        assert is_forced or not cluster.lost_rows()


@pytest.mark.tier("all")
def test_relay_log_that_a_forced_promotion_has_given_up_blocks_no_move():
    with databases(3) as cluster:
        cluster["node2"].conflict = "Duplicate entry"
        cluster["node3"].link = Link.SILENT
        cluster["node1"].write(2)
        cluster.play("power-off node1", "run 20")
        cluster["node2"].conflict, cluster["node3"].link = "", Link.UP
        cluster.play("aisctl service promote db node2 --accept-data-loss")
        cluster["node2"].write(5)
        assert cluster.aisctl("service move db node3").status == 0
        assert cluster.primary == "node3"


def test_diverged_replica_stops_acknowledging_beside_a_sound_one():
    with databases(3) as cluster:
        diverge(cluster, "node2")
        cluster["node3"].link = Link.SILENT
        cluster.play("run 2", "power-off node1")
        assert cluster.wait_for_primary() == "node3"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_status_advises_a_new_copy_for_a_diverged_replica_after_a_move(monkeypatch):
    """The real agent's post-promote fails on such a replica, and a restart would not help."""
    usual = Software._run

    def run(software, process):
        is_diverged = process.env.get(f"{META}on_node") == "node2"
        if is_diverged and process.argv[-1] == "notify" and notification_of(process.env) == "post-promote":
            return process.finish(0.0, 1, "")
        return usual(software, process)

    with databases(3) as cluster:
        diverge(cluster, "node2", 3)
        monkeypatch.setattr(Software, "_run", run)
        cluster.play("aisctl service move db node3")
        for seconds in (5, 20):
            cluster.run(seconds)
            assert "a copy of the primary's" in cluster.health().advice.steps[0].subject


@pytest.mark.tier("all")
def test_diverged_replica_of_a_pair_does_not_make_the_primary_wait():
    with databases(2) as cluster:
        diverge(cluster, "node2")
        assert not cluster.wait(lambda: cluster["node1"].has_pending_commit, 5)
        assert cluster["node2"].io_runs


@pytest.mark.tier("all")
@pytest.mark.parametrize("has_relay_log", [False, True], ids=["stored now", "stored by 2.0.0"])
def test_stored_position_of_a_diverged_replica_blocks_nothing(has_relay_log):
    with databases(3) as cluster:
        diverge(cluster, "node2")
        cluster.stop_writer()
        cluster.run(5)
        cluster.play("aisctl node standby node2", "settle")
        for name in ("node1", "node2", "node3") if has_relay_log else ():
            table = cluster.table(name)
            key = stale_key(table, table.cluster.units[1])
            applied, of_primary = json.loads(table.attributes.value(key))
            text = json.dumps([f"{applied}+{of_primary}", of_primary])
            table.attributes.put(key, text, table.attributes[key].time + 1)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node3"
        assert not cluster.lost_rows()


# A dump that sets gtid_slave_pos.


@pytest.mark.tier("all")
@pytest.mark.parametrize("end", ["power-off node1", "aisctl service move db node2"])
def test_domain_that_no_server_has_logged_is_ignored(end):
    with databases(2) as cluster:
        cluster.start_writer()
        cluster["node1"].loaded_gtid = FOREIGN_GTID
        cluster.run(15)
        assert cluster.health().state is Health.HEALTHY
        cluster.play(end)
        assert cluster.wait_for_primary() == "node2"
        if not cluster.world.node("node1").powered:
            cluster.play("power-on node1")
        cluster.run(30)
        assert cluster.health().state is Health.HEALTHY
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_unlogged_domain_does_not_make_a_replica_win():
    with databases(3) as cluster:
        cluster["node3"].loaded_gtid = FOREIGN_GTID
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node2"


# The advice.


@pytest.mark.tier("all")
@pytest.mark.parametrize("own_writes", [1, 300])
def test_advice_lists_each_loss_with_the_least_first(own_writes):
    with databases(3) as cluster:
        cluster.start_writer()
        for _ in range(own_writes):
            cluster["node2"].write_as_root()
        cluster.run(10)
        cluster["node3"].link = Link.REFUSED
        assert cluster.wait(lambda: cluster.current() == ["node1"])
        cluster.play("run 3", "power-off node1", "run 30")
        steps = promotions(cluster)
        assert list(steps) == ["node3", "node2"]
        named = int(steps["node2"].purpose.split()[3])
        assert 100 <= named <= len(cluster.lost_rows("node2")) + 1
        assert f"to give up {named} or more transactions" in cluster.text()


def test_advice_prefers_the_replica_that_has_applied_more_to_one_that_cannot_apply():
    with databases(3) as cluster:
        cluster["node2"].conflict = "Duplicate entry"
        cluster["node1"].write(20)
        cluster["node3"].link = Link.SILENT
        cluster["node1"].write(2)
        cluster.play("power-off node1", "run 30")
        assert [(name, step.purpose) for name, step in promotions(cluster).items()] == [
            ("node3", "to give up 2 or more transactions"),
            ("node2", "to give up 22 or more transactions"),
        ]


@pytest.mark.tier("all")
def test_operator_has_to_compare_if_a_position_is_unknown():
    with databases(3) as cluster:
        cluster["node2"].query_error = "Too many connections"
        cluster.play("power-off node1", "run 30")
        steps = promotions(cluster)
        assert list(steps) == ["node3", "node2"]
        assert all(step.requires[0].fact is Fact.NEWEST for step in steps.values())


@pytest.mark.tier("all")
def test_advice_ranks_stale_redis_replicas():
    with databases(3, "redis") as cluster:
        cluster.start_writer()
        for name in "node2", "node3":
            cluster[name].link = Link.REFUSED
            cluster.run(3)
        assert cluster.wait(lambda: cluster.current() == ["node1"])
        cluster.play("run 3", "power-off node1", "run 30")
        steps = promotions(cluster)
        assert list(steps) == ["node3", "node2"]
        assert steps["node2"].purpose.endswith("or more bytes")


@pytest.mark.tier("all")
def test_advice_does_not_count_the_own_writes_of_a_diverged_replica_that_is_still_current():
    with databases(3) as cluster:
        for _ in range(300):
            cluster["node2"].write_as_root()
        cluster["node1"].write(20)
        cluster["node3"].link = Link.SILENT
        cluster["node1"].write(1)
        cluster.play("power-off node1", "run 30")
        assert list(promotions(cluster)) == ["node3", "node2"]


@pytest.mark.tier("all")
def test_own_writes_that_outnumber_the_relay_log_block_nothing():
    with databases(3) as cluster:
        for _ in range(300):
            cluster["node2"].write_as_root()
        cluster["node1"].write(20)
        cluster.play("power-off node1")
        assert cluster.wait_for_primary() == "node3"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_advice_does_not_prefer_a_redis_replica_whose_position_compares_with_none():
    with databases(4, "redis") as cluster:
        cluster.start_writer()
        for name in "node2", "node3", "node4":
            cluster[name].link = Link.REFUSED
            cluster.run(3)
        assert cluster.wait(lambda: cluster.current() == ["node1"])
        cluster["node2"].history = "f" * 40
        cluster.play("run 3", "power-off node1", "run 30")
        assert list(promotions(cluster)) == ["node4", "node3", "node2"]


@pytest.mark.tier("all")
def test_what_if_names_the_replica_that_a_write_of_its_own_has_put_ahead():
    with databases(3) as cluster:
        cluster["node3"].write_as_root()
        cluster.run(5)
        (move,) = json.loads(cluster.aisctl("node what-if node1 --json").output)["moves"]
        cluster.play("power-off node1")
        assert move["to"] == cluster.wait_for_primary() == "node3"


@pytest.mark.tier("all")
def test_replica_with_many_own_writes_blocks_no_failover():
    with databases(3) as cluster:
        for _ in range(300):
            cluster["node2"].write_as_root()
        cluster["node1"].write(5)
        cluster.play("run 15", "power-off node1")
        assert cluster.wait_for_primary(60) == "node3"
        assert not cluster.lost_rows()
