"""An unfenced member whose stop has failed after its lease expired, and the services of the other nodes."""

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.conftest import variant
from tests.harness.failover import Failover
from tests.harness.shared.sim.amf_edits import order, restart_daemon, started
from tests.harness.shared.sim.configurations import FENCE, service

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


def test_stopped_service_leaves_a_stuck_node_that_quorum_needs():
    cluster = started(DB + service("ip", "address = 192.0.2.100/24"), FENCE)
    cluster.node("alpha").guard.inject("wedged", "db", 60)
    cluster.node("gamma").power_off()
    cluster.pass_time(8)
    cluster.partition([1], [2])
    cluster.pass_time(12)
    cluster.heal()
    cluster.pass_time(5)
    assert cluster.running("ip", "address") == ["beta"]
    assert cluster.running("db", "Database") == ["alpha"]
    why = str(cluster.why("db", "beta"))
    assert "cannot be stopped" in why
    assert "Next step" in why


def released_while_stuck(fault):
    """Return a cluster that has taken over from alpha, which cannot stop db and is about to return."""
    db = service("db", "nodes = alpha beta", "agent = ocf:sim:Database", "stop = 3s")
    ip = service("ip", "nodes = alpha gamma beta", "address = 192.0.2.100/24")
    cluster = Failover(db + ip + service("web", "nodes = gamma beta", "run = /bin/web"), 3)
    cluster.start().pass_time(4)
    alpha = cluster.node("alpha")
    alpha.guard.inject("wedged", "db", 70)
    if fault == "cut":
        cluster.partition([1], [2, 3])
        cluster.pass_time(25)
        cluster.heal()
    else:
        alpha.end("crash")
        cluster.pass_time(25)
        alpha.start()
    return cluster


def assert_others_fail_over(cluster):
    cluster.node("gamma").power_off()
    assert cluster.runs("web", "beta"), cluster.why("web", "beta")
    assert cluster.wait(lambda: cluster.running("ip", "address") == ["beta"], 5), cluster.why("ip", "beta")


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", ["cut", "crash"])
def test_released_node_that_returns_stuck_blocks_only_its_service(fault):
    cluster = released_while_stuck(fault)
    cluster.pass_time(6)
    assert_others_fail_over(cluster)
    assert cluster.running("db", "Database") == ["alpha", "beta"]
    health = cluster.health("beta")
    assert health.nodes[0].next_step == "Remove the cause on alpha."
    assert "running twice" in health.services[0].reason
    assert all(action.node != "alpha" for action in health.services[1].actions)
    order(cluster, Operation.LOCK, "db")
    order(cluster, Operation.UNLOCK, "db")
    assert not cluster.wait(lambda: "beta" in cluster.running("db", "Database"), 3)
    order(cluster, Operation.LOCK, "beta")
    assert cluster.wait(lambda: cluster.running("ip", "address") == ["alpha"], 60)


def test_successor_of_a_stuck_unit_restarts_in_place():
    cluster = released_while_stuck("cut")
    assert cluster.wait(lambda: cluster.engine("beta").table.is_stuck(1), 10)
    cluster.pass_time(1)
    cluster.node("beta").guard.kill("db")
    assert cluster.wait(lambda: cluster.running("db", "Database") == ["alpha"], 1)
    assert cluster.wait(lambda: cluster.running("db", "Database") == ["alpha", "beta"], 20), cluster.why("db")


@pytest.mark.tier("all")
@pytest.mark.parametrize("moment", [variant("joined"), variant("sent"), "delivered"])
@pytest.mark.parametrize("fault", [*map(variant, ["alpha", "beta", "guard", "reload"]), "alpha beta gamma"])
def test_interrupted_return_of_a_stuck_node(fault, moment):
    cluster = released_while_stuck("cut")
    status = cluster.engine().status
    conditions = {
        "joined": lambda: len(cluster.engine().context.members) == 3,
        "sent": lambda: status.synchronised and len(status.table.present) == 3,
        "delivered": lambda: cluster.engine("beta").table.is_stuck(1),
    }
    assert cluster.wait(conditions[moment], 10)
    if fault == "guard":
        cluster.node("alpha").guard.kill_guard()
    elif fault == "reload":
        cluster.reload(DB + WEB + service("ip", "address = 192.0.2.100/24"))
    else:
        for name in fault.split():
            cluster.node(name).guard.restart("kill")
    cluster.pass_time(10)
    assert_others_fail_over(cluster)
    assert cluster.engine("beta").table.unit_assignments[0][0].may_be_active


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
