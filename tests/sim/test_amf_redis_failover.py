"""Within one history, the most advanced Redis replica takes over, and the scores decide a tie."""

import json
from math import inf

import pytest

from aisexec_tools.sim.cluster.database import Link
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")


def let_favourite_lag(cluster):
    cluster.play("score node2 1000", "run 3")
    cluster.start_writer()
    cluster["node2"].link = Link.SILENT
    cluster.run(10)
    assert "node2" in cluster.current()


@pytest.mark.tier("all")
@pytest.mark.parametrize("query_time", [0, 3])
@pytest.mark.parametrize("end", ["power-off node1", "crash node1 db"])
def test_most_advanced_replica_wins_against_a_higher_score(end, query_time):
    with databases(3, "redis") as cluster:
        let_favourite_lag(cluster)
        cluster["node3"].query_time = query_time
        cluster.play(end)
        assert cluster.wait_for_primary() == "node3"
        assert not cluster.lost_rows()


@pytest.mark.tier("all")
def test_score_decides_between_level_replicas():
    with databases(3, "redis") as cluster:
        cluster.play("score node3 1000", "run 3", "power-off node1")
        assert cluster.wait_for_primary() == "node3"


@pytest.mark.tier("all")
def test_replica_that_does_not_answer_only_delays_the_failover():
    with databases(3, "redis") as cluster:
        cluster.play("score node2 1000", "run 3")
        cluster["node3"].query_time = inf
        cluster.play("power-off node1")
        assert cluster.wait_for_primary(25) == "node2"


def test_what_if_names_the_replica_that_does_not_lag():
    with databases(3, "redis") as cluster:
        let_favourite_lag(cluster)
        (move,) = json.loads(cluster.aisctl("node what-if node1 --json").output)["moves"]
        assert move["to"] == "node3"
