"""A node stops the containers that its engine has started for a service which should not run there."""

from math import inf

import pytest

from aisexec.services.failover.amf.runner.container_watch import POLL_INTERVAL, RETRY_INTERVAL, TABLE_WAIT
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from tests.harness.failover import Failover

SHOP = "service shop {\nnodes = alpha beta gamma\nunit = shop\nLINES\n}\n"
WEB = "service web {\nnodes = alpha beta\nunit = nginx\n}\n"
STRAY = {"shop": "shop-web-1"}
SOON = POLL_INTERVAL + 1


def prepared(lines=""):
    cluster = Failover(SHOP.replace("LINES", lines) + WEB)
    for node in cluster.nodes.values():
        node.guard.kernel.systemd.unit("shop").stop_command = "/usr/bin/docker compose down"
    return cluster


def started(lines=""):
    cluster = prepared(lines).start()
    cluster.pass_time(SOON)
    assert "alpha" in cluster.running("shop", "unit")
    return cluster


def engine(cluster, name):
    return cluster.node(name).guard.kernel.containers


def shop(cluster):
    return next(found for found in cluster.health("alpha").services if found.name == "shop")


def boot_with_stray(cluster, name):
    cluster.node(name).power_off()
    cluster.pass_time(20)
    engine(cluster, name).start_engine(STRAY)
    cluster.node(name).power_on()


def test_container_is_stopped_when_the_daemon_starts_and_after_each_start_of_the_engine():
    cluster = started()
    beta = engine(cluster, "beta")
    boot_with_stray(cluster, "beta")
    assert cluster.wait(lambda: not beta.running, SOON + 2)
    for _ in range(2):
        cluster.pass_time(SOON)
        beta.start_engine(STRAY)
        assert cluster.wait(lambda: not beta.running, SOON)
    cluster.pass_time(SOON)
    assert (cluster.running("shop", "unit"), shop(cluster).state) == (["alpha"], Health.HEALTHY)


def test_node_without_quorum_stops_it_too():
    cluster = started()
    cluster.partition([2], [1, 3])
    boot_with_stray(cluster, "beta")
    assert cluster.wait(lambda: not engine(cluster, "beta").running, TABLE_WAIT + SOON)


def test_active_node_keeps_its_container_through_restarts_of_the_engine_and_the_daemon():
    cluster = started()
    alpha = cluster.node("alpha")
    main = alpha.guard.kernel.systemd.unit("shop").main
    engine(cluster, "alpha").start_engine(STRAY)
    cluster.pass_time(SOON)
    alpha.machine.is_restarting = True
    alpha.leave()
    alpha.start()
    cluster.pass_time(TABLE_WAIT + SOON)
    assert (engine(cluster, "alpha").stopped, alpha.guard.kernel.systemd.unit("shop").main) == ([], main)


@pytest.mark.parametrize("delay", [0.0, 1.0, 2.0, 3.0])
def test_start_waits_for_the_stop_and_so_does_not_adopt_the_container(delay):
    cluster = started()
    beta = engine(cluster, "beta")
    beta.stop_time = 2.0
    beta.start_engine(STRAY)
    cluster.pass_time(delay)
    assert cluster.order(Operation.SI_SWAP, "shop", "beta") == "OK"
    assert cluster.wait(lambda: cluster.running("shop", "unit") == ["beta"], 3)
    assert beta.stopped == ["shop-web-1"]


@pytest.mark.parametrize("entity", ["shop", "beta", "cluster"])
@pytest.mark.parametrize("is_booted", [False, True])
def test_maintenance_suspends_the_stop(entity, is_booted):
    cluster = started()
    beta = engine(cluster, "beta")
    assert cluster.order(Operation.MAINTENANCE_ON, entity) == "OK"
    cluster.pass_time(1)
    if is_booted:  # only its state file tells the node of the maintenance
        cluster.partition([2], [1, 3])
        boot_with_stray(cluster, "beta")
        cluster.pass_time(TABLE_WAIT + SOON)
        cluster.heal()
    else:
        beta.start_engine(STRAY)
    cluster.pass_time(TABLE_WAIT + SOON)
    assert beta.running == STRAY
    assert shop(cluster).state is not Health.HEALTHY
    assert cluster.order(Operation.MAINTENANCE_OFF, entity) == "OK"
    assert cluster.wait(lambda: not beta.running, SOON)


def test_maintenance_that_has_begun_while_the_node_was_off_counts():
    cluster = started()
    cluster.node("beta").power_off()
    cluster.pass_time(20)
    assert cluster.order(Operation.MAINTENANCE_ON, "shop") == "OK"
    engine(cluster, "beta").start_engine(STRAY)
    cluster.node("beta").power_on()
    cluster.pass_time(TABLE_WAIT + SOON)
    assert engine(cluster, "beta").running == STRAY


def test_failed_stop_degrades_the_service_and_neither_moves_nor_blocks_it():
    cluster = started()
    beta = engine(cluster, "beta")
    beta.stop_error = "permission denied"
    beta.start_engine(STRAY)
    cluster.pass_time(RETRY_INTERVAL + SOON)
    status = shop(cluster)
    assert (status.state, cluster.running("shop", "unit")) == (Health.DEGRADED, ["alpha"])
    assert "On beta, the container shop-web-1 runs" in status.reason
    assert "permission denied" in status.reason
    assert not cluster.engine("beta").local.has_failed_stop
    assert cluster.order(Operation.SI_SWAP, "shop", "beta") == "OK"
    assert cluster.wait(lambda: cluster.running("shop", "unit") == ["beta"], 2)
    cluster.pass_time(SOON)
    assert shop(cluster).state is Health.HEALTHY


def test_failed_stop_is_repeated():
    cluster = started()
    beta = engine(cluster, "beta")
    beta.stop_error = "permission denied"
    beta.start_engine(STRAY)
    cluster.pass_time(SOON)
    beta.stop_error = ""
    cluster.pass_time(RETRY_INTERVAL + SOON)
    assert (beta.running, shop(cluster).state) == ({}, Health.HEALTHY)


def test_hanging_engine_delays_only_its_own_service_and_only_once():
    cluster = prepared()
    engine(cluster, "alpha").call_time = inf
    for node in cluster.nodes.values():
        node.start()
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["alpha"], 10)
    assert cluster.running("shop", "unit") == []
    assert cluster.wait(lambda: cluster.running("shop", "unit") == ["alpha"], PROBE_TIMEOUT + 2)


@pytest.mark.parametrize(("copies", "is_stopped"), [("all", False), ("3", False), ("2", True)])
def test_copy_is_stopped_only_if_it_is_one_too_many(copies, is_stopped):
    cluster = started(f"copies = {copies}")
    boot_with_stray(cluster, "gamma")
    cluster.pass_time(TABLE_WAIT + SOON)
    assert bool(engine(cluster, "gamma").stopped) is is_stopped
