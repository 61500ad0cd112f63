"""The simulated MariaDB and Redis replicate as the real servers do."""

import pytest

from aisexec_tools.sim.cluster.database import LINK_TIMEOUT, Link
from aisexec_tools.sim.cluster.mariadb_server import NOT_IN_BINLOG, OUT_OF_ORDER, SEMI_SYNC_TIMEOUT
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def pair():
    """A primary and a replica, which the cluster leaves alone."""
    with databases() as cluster:
        cluster.play("aisctl maintenance on")
        yield cluster, cluster["node1"], cluster["node2"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("agent", ["mariadb", "redis"])
@pytest.mark.parametrize("event", ["aisctl node standby node1", "power-off node1", "crash node1 db"])
def test_ordinary_change_of_the_primary_loses_no_row(agent, event):
    with databases(2, agent) as cluster:
        assert (cluster.primary, cluster.current()) == ("node1", ["node1", "node2"])
        cluster.start_writer()
        cluster.run(3)
        cluster.play(event, "settle")
        assert len(cluster[cluster.wait_for_primary()].rows) > 30
        assert not cluster.lost_rows()


def test_backlog_is_acknowledged_and_a_restart_discards_it(pair):
    cluster, primary, replica = pair
    replica.apply_rate = 10
    primary.write(50)
    cluster.run(2)
    assert (len(primary.acknowledged), len(replica.rows), len(replica.relay_log)) == (50, 21, 30)
    replica.respawn()
    cluster.run(2)
    assert (len(replica.received), replica.is_connected) == (21, False)


def test_primary_stops_waiting_for_a_silent_replica_until_that_is_level(pair):
    cluster, primary, replica = pair
    replica.link = Link.SILENT
    primary.write()
    cluster.run(SEMI_SYNC_TIMEOUT - 1)
    assert (primary.acknowledged, primary.waits) == ([], True)
    cluster.run(2)
    assert (len(primary.acknowledged), primary.waits, primary.unwaited) == (1, False, 1)
    assert replica.is_connected
    cluster.run(LINK_TIMEOUT)
    assert not replica.is_connected
    replica.link = Link.UP
    assert cluster.wait(lambda: primary.waits, replica.retry_time)


def test_crash_discards_the_rows_that_were_not_acknowledged(pair):
    _, primary, replica = pair
    primary.write()
    replica.link = Link.REFUSED
    primary.write()
    primary.respawn()
    assert primary.rows == replica.rows


def test_diverged_replica_receives_and_acknowledges_until_it_connects_again(pair):
    _, primary, replica = pair
    replica.write_as_root()
    primary.write(2)
    primary.write(3)
    assert (replica.sql_error, len(replica.relay_log), len(primary.acknowledged)) == (OUT_OF_ORDER, 5, 5)
    replica.follow("node1")
    assert (replica.io_error, replica.io_runs, replica.gtid) == (NOT_IN_BINLOG, False, "0-2-2")


def test_each_domain_has_a_gtid(pair):
    _, primary, replica = pair
    primary.write(2)
    primary.write(domain=1)
    assert replica.gtid == "0-1-3,1-1-1"


@pytest.mark.tier("all")
def test_redis_continues_its_history_in_a_promotion_and_pings_advance_it():
    with databases(2, "redis") as cluster:
        first, second = cluster["node1"], cluster["node2"]
        history, offset = first.history, first.offset
        cluster.run(10)
        assert (second.history, second.offset) == (history, offset + 14)
        cluster.play("aisctl service move db node2", "settle")
        assert first.previous_history == second.previous_history == history != first.history == second.history
