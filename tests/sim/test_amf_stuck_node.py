"""An unfenced member whose stop has failed after its lease expired, and the services of the other nodes."""

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.conftest import variant
from tests.sim.test_amf_edits import FENCE, order, restart_daemon, service, started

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


@pytest.mark.parametrize("restarted", ["", "alpha", variant("beta")])
def test_service_of_another_node_moves_to_a_free_node(cluster, restarted):
    if restarted:
        restart_daemon(cluster, restarted)
    order(cluster, Operation.LOCK, "gamma")
    assert cluster.runs("web", "beta"), cluster.why("web", "beta")
    assert cluster.running("db", "Database") == ["alpha"]


@pytest.mark.tier("all")
def test_restarted_daemon_keeps_the_service_until_it_has_stopped(cluster):
    restart_daemon(cluster, "alpha")
    order(cluster, Operation.LOCK, "alpha")
    assert not cluster.wait(lambda: cluster.running("db", "Database") != ["alpha"], 12)
    assert cluster.wait(lambda: cluster.running("db", "Database") == ["beta"], 60), cluster.why("db")


def test_wait_for_a_guard_that_does_not_say_what_it_holds_is_named(cluster, monkeypatch):
    monkeypatch.setattr(type(cluster.node("alpha").guard), "unstopped", [])
    restart_daemon(cluster, "alpha")
    why = str(cluster.why("web", "beta"))
    assert "quorum" not in why
    assert "No service starts or moves: waiting for" in why
    assert "on alpha: the guard has not reported what runs, because a stop has failed" in why
    assert "Next step" in why


def test_new_service_starts_on_a_free_node(cluster):
    cluster.reload(DB + WEB + NEW)
    assert cluster.wait(lambda: cluster.running("new", "unit"), 20), cluster.why("new")


@pytest.mark.tier("all")
def test_service_without_a_free_node_names_the_cause_and_starts_after_the_stop(cluster):
    order(cluster, Operation.LOCK, "beta")
    order(cluster, Operation.LOCK, "gamma")
    assert "cannot stop" in str(cluster.why("web"))
    assert cluster.runs("web", "alpha", within=100)


def test_service_on_a_stuck_node_that_quorum_needs_names_the_failed_stop():
    cluster = started(DB + service("ip", "address = 192.0.2.100/24"), FENCE)
    cluster.node("alpha").guard.inject("wedged", "db", 60)
    cluster.node("gamma").power_off()
    cluster.pass_time(8)
    cluster.partition([1], [2])
    cluster.pass_time(12)
    cluster.heal()
    cluster.pass_time(5)
    why = str(cluster.why("ip", "beta"))
    assert "is stopping" not in why
    assert "On alpha, a failed stop holds all of the node's services" in why
    assert "Next step" in why
    assert cluster.wait(lambda: cluster.running("ip", "address"), 100)


RESTART_WHILE_STUCK = """
seed 1
nodes 1 2 3
network latency=0.01
init fence=0
heal 50
0 conf.add db {0},ip1
0 conf.add web ip2
0 conf.nodes web 3,1,2
6 failed-stop {0} 1000
7 cable 1 out
7 cable 2 out
20 cable 1 in
20 cable 2 in
30 crash 1
30.5 start 1
45 conf.nodes db 2,3
45 conf.nodes web 1,2
45 conf.apply
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize("step", ["disk1", "unit1"])
def test_edit_after_the_restart_runs_nothing_twice(step):
    result = run(parse(RESTART_WHILE_STUCK.format(step)))
    assert not result.failed, result.what
