"""Services that a reload removes and a later one adds, and nodes that have no services."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.services.configuration.definitions.engine import STATE_FILE
from aisexec.services.configuration.reload import Reload
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, described
from tests.harness.shared.sim.configurations import DB
from tests.harness.shared.sim.definitions import PG, RENAMED, make, reload, restart, start, started, stop
from tests.harness.shared.sim.records import starts_and_stops as events

WEB = DB.replace("service db", "service web")
ELSEWHERE = WEB.replace("}", " nodes = beta gamma\n}")
BETWEEN = {
    "other service": described(WEB, 3),
    "node in no service": described(ELSEWHERE, 3),
    "node removed": described(WEB, 3, without="alpha"),
    "empty": NOTHING,
}


def give(cluster, amf, *names):
    for name in names:
        cluster.node(name).options = replace(cluster.node(name).options, amf=amf)


def load(cluster, amf, *names):
    give(cluster, amf, *names)
    assert reload(cluster, "beta") == (CsError.OK, "")
    cluster.pass_time(1)


def cut_off_alpha(cluster):
    cluster.partition([1], [2, 3])
    cluster.settle([2, 3])


@pytest.mark.tier("all")
@pytest.mark.parametrize("restarts", [[], [["beta"], ["gamma"]], [["beta", "gamma"]]], ids=str)
@pytest.mark.parametrize("between", BETWEEN)
def test_service_that_is_added_again_waits_for_a_lost_node_in_maintenance(between, restarts):
    cluster = started()
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cut_off_alpha(cluster)
    load(cluster, BETWEEN[between], "beta", "gamma")
    for names in restarts:
        for name in names:
            cluster.node(name).guard.restart("upgrade")
        cluster.pass_time(5)
    load(cluster, described(PG, 3), "beta", "gamma")
    cluster.pass_time(20)
    assert events(cluster.history, "db", "pg") == [("runs", "db")]
    assert "confirm-off alpha" in "".join(cluster.why("pg", "beta"))
    cluster.heal()
    cluster.pass_time(10)
    assert events(cluster.history, "db", "pg") == [("runs", "db")]
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert cluster.wait(lambda: cluster.running("pg"), 30.0)
    assert events(cluster.history, "db", "pg") == RENAMED


@pytest.mark.parametrize("between", ["other service", "empty"])
def test_new_service_starts_when_the_lost_node_is_confirmed_off(between):
    cluster = started()
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cut_off_alpha(cluster)
    load(cluster, BETWEEN[between], "beta", "gamma")
    load(cluster, described(PG, 3, without="alpha"), "beta", "gamma")
    assert "It waits for node 1, which may still run it" in "".join(cluster.why("pg", "beta"))
    assert cluster.order(Operation.GONE, "1", at="beta") == "OK"
    assert cluster.runs("pg", "beta")


def on(nodes, service=PG):
    return service.replace("}", f" nodes = {nodes}\n}}")


@pytest.mark.parametrize("at", NAMES[:3])
@pytest.mark.parametrize("nodes", ["alpha beta gamma", "beta gamma alpha", "gamma alpha beta"])
def test_first_service_of_a_cluster_starts_on_its_first_node(nodes, at):
    cluster = make()
    give(cluster, NOTHING, *NAMES[:3])
    cluster.start().pass_time(10)
    cluster.reload(on(nodes), at=at)
    assert cluster.wait(lambda: cluster.running("pg"), 20.0)
    assert cluster.running("pg") == nodes.split()[:1]


@pytest.mark.parametrize("at", NAMES[:3])
def test_new_service_starts_on_a_first_node_that_was_in_no_service(at):
    db = on("alpha beta", DB)
    cluster = started(conf=db)
    cluster.reload(db + on("gamma alpha"), at=at)
    assert cluster.wait(lambda: cluster.running("pg"), 20.0)
    assert cluster.running("pg") == ["gamma"]
    assert events(cluster.history, "db") == [("runs", "db")]


def test_first_service_starts_if_its_first_node_is_lost_before_it_reports():
    cluster = make()
    give(cluster, NOTHING, *NAMES[:3])
    cluster.start().pass_time(10)
    cluster.conf(PG)
    cluster.node("beta").executive.services[Reload.id].request(lambda _: None)
    cluster.node("beta").carry_out()
    assert cluster.wait(lambda: 1 in cluster.engine("beta").table.newcomers, 10.0)
    cut_off_alpha(cluster)
    assert cluster.runs("pg", "beta")


@pytest.mark.tier("all")
@pytest.mark.parametrize("between", ["other service", "empty"])
@pytest.mark.parametrize("trouble", ["stopping", "maintenance", "lost while stopping"])
def test_service_that_is_added_again_waits_for_a_member_that_still_runs_it(between, trouble):
    cluster = started()
    cluster.node("alpha").guard.inject("stuck", "db", 8)
    if trouble != "stopping":
        assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    load(cluster, BETWEEN[between], *NAMES[:3])
    load(cluster, described(PG.replace("}", " nodes = beta gamma\n}"), 3), *NAMES[:3])
    if trouble == "lost while stopping":
        cut_off_alpha(cluster)
        cluster.pass_time(10)
        cluster.heal()
    assert cluster.runs("pg", "beta", within=40.0)
    assert events(cluster.history, "db", "pg") == RENAMED


@pytest.mark.parametrize("without", [["alpha"], ["alpha", "beta"]], ids=str)
def test_nodes_without_a_file_do_not_outvote_a_node_with_services(without):
    cluster = make(conf=DB.replace("}", " nodes = gamma\n}"))
    give(cluster, NOTHING, *without)
    start(cluster, "alpha", "beta")
    start(cluster, "gamma")
    assert cluster.runs("db", "gamma")


@pytest.mark.tier("all")
def test_node_that_missed_the_removal_of_all_services_does_not_bring_them_back():
    cluster = started()
    stop(cluster, "gamma")
    load(cluster, NOTHING, "alpha", "beta")
    start(cluster, "gamma")
    cluster.pass_time(15)
    assert events(cluster.history, "db") == [("runs", "db"), ("ended", "db")]
    cluster.conf(PG)
    for name in NAMES[:3]:
        restart(cluster, name)
    assert cluster.wait(lambda: cluster.running("pg"), 20.0)


def after_removal_without_gamma():
    """Return a stopped cluster in which only gamma still has its amf.conf, and has missed the removal."""
    cluster = started()
    stop(cluster, "gamma")
    load(cluster, NOTHING, "alpha", "beta")
    stop(cluster, "alpha", "beta")
    return cluster


def start_in_turn(cluster, order):
    for names in order.split(","):
        start(cluster, *names.split())
    cluster.pass_time(15)


def reinstall(cluster, *names):
    for name in names:
        cluster.node(name).machine.store(STATE_FILE, b"")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("order", ["alpha beta gamma", "gamma,alpha,beta", "alpha beta,gamma"])
def test_removal_of_all_services_outlasts_a_stop_of_the_cluster(order):
    cluster = after_removal_without_gamma()
    for _ in range(2):  # the second time, gamma has stored the removal beside its file
        start_in_turn(cluster, order)
        stop(cluster, *NAMES[:3])
    assert events(cluster.history, "db") == [("runs", "db"), ("ended", "db")]
    cluster.conf(PG)
    start(cluster, *NAMES[:3])
    assert cluster.wait(lambda: cluster.running("pg"), 20.0)


def test_stored_removal_yields_to_services_that_were_added_later():
    cluster = after_removal_without_gamma()
    start(cluster, "beta", "gamma")
    load(cluster, described(on("beta gamma"), 3), "beta", "gamma")
    stop(cluster, "beta", "gamma")
    start_in_turn(cluster, "alpha,beta gamma")
    assert cluster.running("pg") == ["beta"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("order", ["alpha beta gamma", "alpha beta,gamma"])
@pytest.mark.parametrize("is_reinstalled", [False, True])
def test_nodes_without_a_file_store_no_removal(order, is_reinstalled):
    cluster = make(conf=on("gamma", DB))
    give(cluster, NOTHING, "alpha", "beta")
    start(cluster, *NAMES[:3])
    load(cluster, described(on("gamma"), 3), "gamma")
    stop(cluster, *NAMES[:3])
    reinstall(cluster, *["gamma"] * is_reinstalled)
    start_in_turn(cluster, order)
    assert cluster.running("pg") == ["gamma"]


def test_stored_removal_stops_no_service_of_reinstalled_nodes():
    cluster = after_removal_without_gamma()
    reinstall(cluster, "beta", "gamma")
    give(cluster, described(on("beta gamma"), 3), "beta", "gamma")
    start_in_turn(cluster, "beta gamma,alpha")
    assert events(cluster.history, "pg") == [("runs", "pg")]
    assert not cluster.node("alpha").machine.load(STATE_FILE)


def test_removal_in_another_cluster_does_not_count():
    cluster = after_removal_without_gamma()
    for node in cluster.nodes.values():
        node.options = replace(node.options, addresses={n: f"198.51.100.{n}" for n in cluster.nodes})
    start_in_turn(cluster, "alpha beta gamma")
    assert cluster.running("db") == ["gamma"]
