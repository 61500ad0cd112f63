"""A planned move of MariaDB or Redis waits for its target, and goes back if the rest takes too long."""

from math import inf

import pytest

from aisexec.services.failover.amf.limits import MOVE_FINISH_MAX, MOVE_WAIT_MAX
from aisexec_tools.sim.cluster.database import Link
from tests.conftest import variant
from tests.harness.shared.sim.databases import databases

COMMANDS = ["service move db node2", "node standby node1"]
commands = pytest.mark.parametrize("line", COMMANDS)
agents = pytest.mark.parametrize("agent", ["mariadb", "redis"])


def watch_outage(cluster):
    """Return a list that gets each time at which node1 is not the primary."""
    times = []

    def look():
        if not cluster["node1"].is_primary:
            times.append(cluster.now)
        cluster.later(0.1, look)

    look()
    return times


def at_demotion(cluster, action):
    """Run an action as soon as the table has withdrawn the role of node1's primary."""

    def look():
        if cluster.table().actives(0):
            cluster.later(0.01, look)
        else:
            action()

    look()


def assert_refused(cluster, line, cause):
    outage = watch_outage(cluster)
    command = cluster.aisctl(line)
    assert command.status == 1
    assert "db stays on node1" in command.errors
    assert cause in " ".join(command.errors.split())
    assert command.until - command.at < MOVE_WAIT_MAX + 3
    cluster.run(5)
    assert not outage
    assert not cluster.table().admin


@pytest.mark.tier("all", after=1)
@agents
@commands
@pytest.mark.parametrize("count", [2, 3])
def test_healthy_service_moves_under_a_writer(agent, line, count):
    with databases(count, agent) as cluster:
        cluster.start_writer(200)
        cluster.run(5)
        began, demoted = cluster.now, []
        at_demotion(cluster, lambda: demoted.append(cluster.now))
        command = cluster.aisctl(line)
        assert (command.status, command.errors) == (0, "")
        assert demoted[0] - began < 0.5
        assert cluster.primary == "node2" or (count == 3 and "standby" in line and cluster.primary == "node3")
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@agents
@commands
@pytest.mark.parametrize("link", [Link.REFUSED, Link.SILENT])
@pytest.mark.parametrize("delay", [0.3, variant(40)])
def test_move_to_a_replica_with_a_broken_link_is_refused(agent, line, link, delay):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        cluster["node2"].link = link
        cluster.run(delay)
        assert_refused(cluster, line, "node2")


@pytest.mark.tier("all", after=1)
@commands
def test_move_to_a_rebooted_replica_that_cannot_connect_is_refused(line):
    with databases() as cluster:
        cluster.start_writer()
        cluster.play("shut-down node2", "settle")
        cluster["node2"].link = Link.REFUSED
        cluster.play("power-on node2")
        cluster.run(30)
        assert_refused(cluster, line, "node2")


@commands
def test_move_just_after_a_restart_by_mysqld_safe_is_refused(line):
    with databases() as cluster:
        cluster["node2"].respawn()
        assert_refused(cluster, line, "node2")


@commands
def test_move_to_a_replica_that_does_not_gain_is_refused(line):
    with databases() as cluster:
        cluster.start_writer(100)
        cluster["node2"].apply_rate = 50
        cluster.run(10)
        assert_refused(cluster, line, "does not gain")


@pytest.mark.tier("all", after=1)
@commands
@pytest.mark.parametrize("name", ["node1", "node2"])
@pytest.mark.parametrize(("fault", "value"), [("query_time", inf), ("query_error", "Access denied")])
def test_unknown_position_refuses_a_move(line, name, fault, value):
    with databases() as cluster:
        setattr(cluster[name], fault, value)
        assert_refused(cluster, line, f"the position of {name} is unknown")


def with_backlog(cluster, seconds):
    cluster["node2"].apply_rate = 100
    cluster["node1"].write(90 * seconds)
    cluster.start_writer(10)


@pytest.mark.tier("all")
@commands
def test_primary_serves_until_the_replica_has_applied_its_backlog(line):
    with databases() as cluster:
        with_backlog(cluster, 70)  # longer than the default timeout
        began, outage = cluster.now, watch_outage(cluster)
        command = cluster.aisctl(line)
        assert command.status == 0, command.errors
        assert command.errors.count("Waiting to move db: the replica on node2 is") > 10
        assert outage[0] - began > 65
        assert cluster.now - outage[0] < 10
        assert cluster.primary == "node2"
        assert not cluster.lost_rows()


@pytest.mark.tier("test")
@pytest.mark.tier("ci", after=1)
@commands
def test_timeout_during_the_wait_withdraws_the_command(line):
    with databases() as cluster:
        with_backlog(cluster, 20)
        outage = watch_outage(cluster)
        command = cluster.aisctl(f"{line} --timeout 5")
        assert command.status == 1
        assert "nothing has moved" in command.errors
        cluster.run(40)
        assert not outage


def test_standby_is_refused_if_the_target_is_lost_during_the_wait():
    with databases() as cluster:
        with_backlog(cluster, 20)
        cluster.later(3, cluster.world.node("node2").power_off)
        command = cluster.aisctl("node standby node1", on="node1")
        assert command.status == 1
        assert "the position of node2 is unknown" in command.errors
        assert not cluster.table().admin


def assert_went_back(cluster, line):
    command = cluster.aisctl(line)
    assert command.status == 1
    assert "back to node1" in command.errors
    assert "the last writes" in " ".join(command.errors.split())
    assert cluster.wait_for_primary() == "node1"
    assert not cluster.table().admin
    assert not cluster.lost_rows()
    return command


@pytest.mark.tier("all", after=1)
@commands
@pytest.mark.parametrize("is_parallel", [False, True])
def test_move_goes_back_if_the_target_stops_applying(line, is_parallel):
    with databases() as cluster:
        cluster.start_writer(100)
        cluster["node2"].is_parallel = is_parallel

        def lock_table():
            cluster["node2"].apply_rate = 0
            cluster["node1"].write(5)

        at_demotion(cluster, lock_table)
        command = assert_went_back(cluster, line)
        assert MOVE_FINISH_MAX < command.until - command.at < MOVE_FINISH_MAX + 10
        cluster["node2"].apply_rate = inf
        assert cluster.wait(lambda: cluster.health().state == "healthy")
        assert cluster.aisctl(line).status == 0
        assert not cluster.lost_rows()


@pytest.mark.tier("all", after=1)
@agents
@commands
def test_move_goes_back_if_the_link_breaks_at_the_demotion(agent, line):
    with databases(2, agent) as cluster:

        def cut():
            cluster["node2"].link = Link.REFUSED
            cluster["node1"].write(5)

        at_demotion(cluster, cut)
        assert_went_back(cluster, line)


def test_standby_goes_back_if_the_target_is_lost():
    with databases() as cluster:
        at_demotion(cluster, lambda: cluster.world.node("node2").power_off())
        assert cluster.aisctl("node standby node1", on="node1").status == 1
        assert cluster.wait_for_primary() == "node1"
        assert not cluster.table().admin


@pytest.mark.parametrize("name", ["node1", "node2"])
def test_standby_goes_back_after_a_restart_of_a_daemon(name):
    with databases() as cluster:

        def lock_table():
            cluster["node2"].apply_rate = 0
            cluster["node1"].write(5)

        at_demotion(cluster, lock_table)
        assert cluster.aisctl("node standby node1 --no-wait").status == 0
        cluster.run(6)
        cluster.play(f"restart-daemon {name} 1")
        assert cluster.wait_for_primary(40) == "node1"
        assert not cluster.table().admin
        assert not cluster.lost_rows()
        assert "move abandoned" in cluster.text("service history db")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("agent", "delay"),
    [("mariadb", 0), ("mariadb", 3), ("redis", 0), ("redis", 40)],  # Redis's scores choose until it is stale
)
def test_standby_passes_over_a_replica_that_does_not_follow(agent, delay):
    with databases(3, agent) as cluster:
        cluster.start_writer()
        cluster["node2"].link = Link.SILENT
        cluster.run(delay)
        command = cluster.aisctl("node standby node1")
        assert command.status == 0, command.errors
        assert cluster.primary == "node3"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_standby_without_a_replica_stops_the_service():
    with databases(3) as cluster:
        cluster.aisctl("node standby node2")
        cluster.aisctl("node standby node3")
        assert cluster.aisctl("node standby node1").status == 0
        cluster.run(2 * MOVE_FINISH_MAX)
        assert cluster.primary is None
        assert len(cluster.table().admin) == 3


FAILBACK = ("every = 2s", "failback = 5s")


def away_from_home(cluster):
    assert cluster.aisctl("node standby node1").status == 0
    cluster.start_writer(10)


@pytest.mark.tier("all")
def test_failback_waits_until_the_target_is_nearly_level():
    with databases(lines=FAILBACK) as cluster:
        away_from_home(cluster)
        cluster["node1"].apply_rate = 0
        cluster.aisctl("node unstandby node1")
        assert not cluster.wait(lambda: cluster.primary != "node2", 60)
        assert "nearly level" in cluster.text("service why db")
        cluster["node1"].apply_rate = inf
        assert cluster.wait(lambda: cluster.primary == "node1", 30)
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_failback_that_has_gone_back_is_not_repeated_at_once():
    with databases(lines=FAILBACK) as cluster:
        away_from_home(cluster)
        cluster.aisctl("node unstandby node1")

        def lock_table():
            cluster["node1"].apply_rate = 0
            cluster["node2"].write(5)

        at_demotion(cluster, lock_table)
        assert cluster.wait(lambda: cluster.primary is None)
        assert cluster.wait_for_primary() == "node2"
        cluster["node1"].apply_rate = inf
        assert not cluster.wait(lambda: cluster.primary != "node2", 120)
        assert cluster.wait(lambda: cluster.primary == "node1", 240)
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_primary_that_fails_too_often_is_not_held():
    with databases(lines=("every = 2s", "migration_threshold = 1")) as cluster:
        cluster.start_writer()
        cluster.play("crash node1 db")
        assert cluster.wait(lambda: cluster.primary == "node2", 15)
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
@agents
@pytest.mark.parametrize("line", ["service restart db --rolling", "node standby node1 --rolling"])
def test_rolling_commands_move_the_primary(agent, line):
    with databases(2, agent) as cluster:
        cluster.start_writer()
        command = cluster.aisctl(line)
        assert command.status == 0, command.errors
        assert cluster.primary == "node2"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
@pytest.mark.parametrize("count", [2, 3])
def test_what_if_names_the_target_of_a_standby(count):
    with databases(count) as cluster:
        forecast = cluster.text("node what-if node1")
        assert cluster.aisctl("node standby node1").status == 0
        assert f"db node1 {cluster.primary}" in forecast
