"""An unfenced member whose stop has failed after its lease expired, and the services of the other nodes."""

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.conftest import variant
from tests.sim.test_amf_edits import order, restart_daemon, service, started

pytestmark = pytest.mark.tier("ci")

DB = service("db", "agent = ocf:sim:Database", "stop = 3s")
WEB = service("web", "nodes = gamma alpha beta", "run = /bin/web")
NEW = service("new", "unit = new.service")


@pytest.fixture
def cluster():
    """No partition has quorum, so no node is released. Afterwards alpha cannot stop db."""
    cluster = started(DB + WEB)
    cluster.node("alpha").guard.inject("wedged", "db", 60)
    order(cluster, Operation.LOCK, "web")
    cluster.partition([1], [2], [3])
    cluster.pass_time(8)
    cluster.heal()
    cluster.pass_time(5)
    assert cluster.node("alpha").guard.components.is_stopping_all
    order(cluster, Operation.UNLOCK, "web")
    assert cluster.runs("web", "gamma")
    return cluster


@pytest.mark.parametrize("restarted", ["", variant("beta")])
def test_service_of_another_node_moves_to_a_free_node(cluster, restarted):
    if restarted:
        restart_daemon(cluster, restarted)
    order(cluster, Operation.LOCK, "gamma")
    assert cluster.runs("web", "beta"), cluster.why("web", "beta")
    assert cluster.running("db", "Database") == ["alpha"]


def test_new_service_starts_on_a_free_node(cluster):
    cluster.reload(DB + WEB + NEW)
    assert cluster.wait(lambda: cluster.running("new", "unit"), 20), cluster.why("new")


@pytest.mark.tier("all")
def test_service_without_a_free_node_names_the_cause_and_starts_after_the_stop(cluster):
    order(cluster, Operation.LOCK, "beta")
    order(cluster, Operation.LOCK, "gamma")
    assert "cannot stop" in str(cluster.why("web"))
    assert cluster.runs("web", "alpha", within=100)
