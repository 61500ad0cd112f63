"""`what-if` names no successor if MariaDB's failover would wait for a replica."""

import pytest

from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")


def fail_queries(cluster):
    cluster["node3"].query_error = "Too many connections"


def restart_without_link(cluster):
    cluster["node3"].respawn()


def stop_applying(cluster):
    cluster["node2"].conflict = cluster["node3"].conflict = "Duplicate entry"
    cluster["node1"].write()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (fail_queries, "the position of the replica on node3 is unknown"),
        (restart_without_link, "the replica on node3 has restarted"),
        (stop_applying, "has stopped applying writes"),
    ],
)
def test_what_if_names_the_replica_for_which_a_failover_waits(fault, cause):
    with databases(3) as cluster:
        assert "nobody" not in cluster.text("node what-if node1")
        fault(cluster)
        cluster.run(5)
        assert cause in cluster.text("node what-if node1")
        cluster.play("power-off node1")
        assert cluster.wait_for_primary(25) is None
