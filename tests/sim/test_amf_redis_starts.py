"""After all Redis servers have restarted, a higher score does not outrank the last primary's writes."""

import pytest

from aisexec_tools.sim.cluster.database import Link
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

APPLY = "aisctl config apply amf.conf"


def rename(cluster):
    cluster.world.services["shop"] = cluster.world.services.pop("db")
    cluster.play(APPLY)


def recreate(cluster):
    lines = cluster.world.services.pop("db")
    cluster.play(APPLY, "run 20")
    cluster.world.services["db"] = lines
    cluster.play(APPLY)


def stop_without_an_answer(name):
    def stop_and_start(cluster):
        cluster[name].query_error = "max number of clients reached"
        cluster.play("run 3", "aisctl service stop db", "settle")
        cluster[name].query_error = ""
        cluster.play("aisctl service start db --no-wait")

    return stop_and_start


RESTARTS = {
    "rename": rename,
    "removal": recreate,
    "silent primary": stop_without_an_answer("node1"),
    "silent replica": stop_without_an_answer("node2"),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("restart", RESTARTS)
def test_last_primary_wins_against_a_restarted_replica_with_a_higher_score(restart):
    with databases(2, "redis") as cluster:
        cluster.play("score node2 1000", "run 3")
        starts = cluster["node1"].starts
        cluster["node2"].link = Link.SILENT
        cluster["node1"].query_error = "max number of clients reached" if restart == "silent primary" else ""
        cluster["node1"].write(10)
        RESTARTS[restart](cluster)
        assert cluster.wait(lambda: cluster["node1"].starts > starts)
        assert cluster.wait_for_primary(10) == "node1"
        assert not cluster.lost_rows()
