"""The agent valkey is treated as redis. The positions of mysql protect planned work, but no failover."""

from contextlib import contextmanager

import pytest

from aisexec.exit_limits import POSITION_RETRY_TIME
from aisexec.services.failover.amf.positions import mariadb, mysql
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster import redis_agent
from aisexec_tools.sim.cluster.database import Link
from aisexec_tools.sim.cluster.redis_server import Redis
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")


@pytest.fixture(autouse=True)
def simulate_valkey(monkeypatch):
    monkeypatch.setattr(redis_agent, "AGENT_NAME", "valkey")
    monkeypatch.setattr(Redis, "agent", "valkey")


def active(cluster):
    if not any(node.serving for node in cluster.world.agents):
        return []
    table = cluster.table()
    return [table.cluster.units[number].label for number in table.actives(0)]


class BinaryLog:
    """Answers the queries of the agent mysql, whose primary writes all the time."""

    def __init__(self, cluster):
        self._cluster = cluster
        self.blocked_at = None
        """Since when the replicas receive nothing."""
        self.error = ""
        self.delay = 0.0
        """The seconds after which the replicas receive a write."""
        self._primary, self._demoted_at = "node1", None
        for node in cluster.world.agents:
            self._attach(node)

    def _attach(self, node):
        kernel = node.guard.kernel
        usual = kernel.find_program

        def answer(process):
            process.exit(bool(self.error), self.error or self._output(f"node{node.nodeid}"))

        kernel.find_program = lambda process: answer if process.input == mysql.QUERY else usual(process)

    def _output(self, name):
        now = self._cluster.now
        if actives := active(self._cluster):
            self._primary, self._demoted_at = actives[0], None
        else:
            self._demoted_at = self._demoted_at or now
        primary, end = self._primary, self._demoted_at or now
        if name == primary:
            return f"settings\t{not actives:d}\t{name[-1]}\nlog.000001\t{int(1000 * end)}\t\t\n"
        offset = int(1000 * min(self.blocked_at or now - self.delay, end))
        columns = {
            mariadb.MASTER_HOST: primary,
            mysql.MASTER_SERVER_ID: primary[-1],
            **dict.fromkeys((mariadb.MASTER_LOG_FILE, mariadb.RELAY_MASTER_LOG_FILE), "log.000001"),
            **dict.fromkeys((mariadb.READ_MASTER_LOG_POS, mariadb.EXEC_MASTER_LOG_POS), str(offset)),
            **dict.fromkeys((mariadb.SLAVE_IO_RUNNING, mariadb.SLAVE_SQL_RUNNING), "Yes"),
        }
        return f"settings\t1\t{name[-1]}\n" + "\t".join(columns.get(place, "") for place in range(53))


@contextmanager
def with_mysql(*lines):
    with databases(agent="mysql", lines=("every = 2s", *lines)) as cluster:
        log = BinaryLog(cluster)
        cluster.run(5)
        assert active(cluster) == ["node1"]
        assert cluster.health().state is Health.HEALTHY
        yield cluster, log


@pytest.mark.tier("all")
def test_valkey_replica_that_receives_nothing_gets_no_move():
    with databases(agent="valkey") as cluster:
        cluster.start_writer()
        cluster["node2"].link = Link.SILENT
        cluster.run(40)
        assert cluster.health().state is Health.DEGRADED
        assert cluster.aisctl("service move db node2").status == 1
        assert cluster.current() == ["node1"]
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_mysql_moves_to_a_level_replica():
    with with_mysql() as (cluster, _):
        assert cluster.aisctl("service move db node2").status == 0
        cluster.run(3)
        assert cluster.health().state is Health.HEALTHY


@pytest.mark.tier("all")
def test_mysql_replica_that_receives_nothing_gets_no_move_but_a_failover():
    with with_mysql() as (cluster, log):
        log.blocked_at = cluster.now
        cluster.run(1)
        assert cluster.aisctl("service move db node2").status == 1
        cluster.run(40)
        assert cluster.health().state is Health.DEGRADED
        assert "lacks writes" in cluster.health().reason
        assert "no failover target" not in cluster.health().reason
        assert cluster.aisctl("node standby node1").status == 1
        assert (active(cluster), cluster.current()) == (["node1"], ["node1", "node2"])
        cluster.play("power-off node1")
        assert cluster.wait(lambda: active(cluster) == ["node2"], 15)


@pytest.mark.tier("all")
@pytest.mark.parametrize("delay", [0, 3])
def test_mysql_shutdown_waits_until_the_replica_has_the_last_writes(delay):
    with with_mysql() as (cluster, log):
        log.delay, began = delay, cluster.now
        cluster.play("shut-down node1")
        assert cluster.wait(lambda: active(cluster) == ["node2"], 10)
        assert cluster.now >= began + delay


@pytest.mark.tier("all")
def test_mysql_shutdown_does_not_promote_a_replica_that_lacks_writes():
    with with_mysql() as (cluster, log):
        log.blocked_at = cluster.now
        cluster.play("run 1", "shut-down node1")
        assert not cluster.wait(lambda: active(cluster) == ["node2"], 20)
        assert "node1 may have newer data" in cluster.health().reason
        log.blocked_at = None
        cluster.play("power-on node1")
        assert cluster.wait(lambda: active(cluster) == ["node1"])


def test_unknown_mysql_position_only_warns():
    with with_mysql() as (cluster, log):
        log.error = "ERROR 1227 (42000): Access denied"
        cluster.run(5)
        assert cluster.health().state is Health.HEALTHY
        assert "lag is unknown for db" in cluster.text("status")
        began = cluster.now
        move = cluster.aisctl("service move db node2")
        assert move.status == 0
        assert cluster.now < began + POSITION_RETRY_TIME
        assert "lag is unknown for db" in move.errors


@pytest.mark.tier("all")
@pytest.mark.parametrize("error", ["", "ERROR 1227 (42000): Access denied"], ids=["level", "unknown"])
def test_mysql_fails_back_only_to_a_replica_that_is_not_known_to_lag(error):
    with with_mysql("failback = 5s") as (cluster, log):
        cluster.play("aisctl node standby node1", "settle")
        log.blocked_at = cluster.now
        cluster.play("aisctl node unstandby node1 --no-wait")
        assert not cluster.wait(lambda: active(cluster) != ["node2"], 20)
        log.error, log.blocked_at = error, None
        assert cluster.wait(lambda: active(cluster) == ["node1"], 20)


@pytest.mark.tier("all")
def test_mysql_replica_that_receives_nothing_takes_over_from_a_primary_without_its_link():
    address = "192.0.2.26/24"
    with with_mysql(f"address = {address}") as (cluster, log):
        log.blocked_at = cluster.now
        kernel = cluster.world.node("node1").guard.kernel
        cluster.world.site.do(lambda: kernel.set_carrier(address, is_up=False))
        assert cluster.wait(lambda: active(cluster) == ["node2"], 10)
