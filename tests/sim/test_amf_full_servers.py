"""A full or busy server excuses a failed check, but only while the server is seen to work."""

from math import inf

import pytest

from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.replica.poller import REDIS_BUSY_MAX, SILENCE_MAX
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.database import Link
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

FULL = "ERROR 1040 (08004): Too many connections"
RUNNING_PROMOTED = 8


def fail_checks(cluster, name, status=ocf.GENERIC_ERROR, output=FULL):
    """Let the monitors of a node fail until its server restarts."""
    agents, server = cluster.world.node(name).guard.software.agents, cluster[name]
    usual, starts = agents.act, server.starts

    def act(component, action, env):
        fails = action == "monitor" and server.runs and server.starts == starts
        return (status, output) if fails else usual(component, action, env)

    agents.act = act


def is_stopped_within(cluster, name, seconds):
    server = cluster[name]
    starts = server.starts
    return cluster.wait(lambda: not server.runs or server.starts != starts, seconds)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("name", "status"), [("node1", ocf.GENERIC_ERROR), ("node2", RUNNING_PROMOTED)])
def test_full_server_keeps_running_while_the_query_answers(name, status):
    with databases() as cluster:
        fail_checks(cluster, name, status)
        assert not is_stopped_within(cluster, name, 2 * SILENCE_MAX)
        cluster[name].query_time = inf
        assert is_stopped_within(cluster, name, SILENCE_MAX + 20)


def test_full_primary_degrades_its_service_until_its_check_passes():
    with databases() as cluster:
        agents = cluster.world.node("node1").guard.software.agents
        usual = agents.act
        fail_checks(cluster, "node1")
        cluster.run(5)
        health = cluster.health()
        assert (health.state, "no free connection" in health.reason) == (Health.DEGRADED, True)
        agents.act = usual
        cluster.run(5)
        assert cluster.health().state is Health.HEALTHY
        assert cluster.primary == "node1"


def test_full_primary_keeps_running_while_its_replica_receives_new_writes():
    with databases() as cluster:
        cluster.start_writer()
        cluster["node1"].query_error = "Too many connections"
        fail_checks(cluster, "node1", output="ocf-exit-reason:Failed to select from mysql.user")
        assert not is_stopped_within(cluster, "node1", 2 * SILENCE_MAX)
        cluster.stop_writer()
        assert is_stopped_within(cluster, "node1", SILENCE_MAX + 20)


def test_primary_keeps_running_if_it_has_become_full_since_the_last_query():
    with databases() as cluster:
        cluster.start_writer()
        server, agents = cluster["node1"], cluster.world.node("node1").guard.software.agents
        fail_checks(cluster, "node1", output="ocf-exit-reason:Failed to select from mysql.user")
        failing = agents.act

        def act(component, action, env):
            server.query_error = "Too many connections" * (action == "monitor")
            return failing(component, action, env)

        agents.act = act
        assert not is_stopped_within(cluster, "node1", 2 * SILENCE_MAX)


@pytest.mark.parametrize(
    ("status", "output"), [(ocf.GENERIC_ERROR, "ERROR 1146: no such table"), (ocf.NOT_RUNNING, FULL)]
)
def test_other_failure_is_not_excused(status, output):
    with databases() as cluster:
        fail_checks(cluster, "node1", status, output)
        assert is_stopped_within(cluster, "node1", 10)


@pytest.mark.tier("all")
def test_script_may_block_redis_for_a_limited_time():
    """The check fails before any query has met the script."""
    with databases(agent="redis") as cluster:
        server, agents = cluster["node1"], cluster.world.node("node1").guard.software.agents
        fail_checks(cluster, "node1", output="")
        cluster["node2"].link = Link.SILENT  # a script also ends the pings
        failing = agents.act

        def act(component, action, env):
            server.query_error = "BUSY Redis is busy running a script" * (action == "monitor")
            return failing(component, action, env)

        agents.act = act
        assert not cluster.wait(lambda: not server.is_primary, REDIS_BUSY_MAX - 5)
        assert cluster.wait(lambda: not server.is_primary, 30)


@pytest.mark.tier("all")
def test_replica_that_does_not_follow_a_full_primary_becomes_stale():
    with databases(3) as cluster:
        cluster.start_writer()
        cluster["node1"].query_error = "Too many connections"
        fail_checks(cluster, "node1")
        cluster.run(3)
        cluster["node3"].link = Link.REFUSED
        assert cluster.wait(lambda: cluster.current() == ["node1", "node2"], 20)
        assert cluster.primary == "node1"
