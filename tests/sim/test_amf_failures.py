"""A service that keeps failing moves: `migration_threshold` and `failure_timeout`."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.aisctl.status import service_lines
from tests.harness.failover import Failover
from tests.harness.simulated import FAST

CALM = replace(FAST, token=3.0, consensus=3.6)
"""A slow token makes minutes of virtual time cheap."""

ROUND = 21.0
"""Seconds between two failures. The restart windows of the OpenAIS formats never escalate at this rate."""


def web(*lines, name="web"):
    return "\n".join((f"service {name} {{", "run = /bin/server", *lines, "}\n"))


def started(text, nodes=3):
    cluster = Failover(text, nodes, settings=CALM).start()
    assert cluster.runs("web", "alpha", within=60)
    return cluster


def crash(cluster, times=1, every=ROUND, service="web"):
    """Kill the service's program wherever it runs. Return the node on which it runs after each failure."""
    places = []
    for _ in range(times):
        cluster.pass_time(every - 2)
        (name,) = cluster.running(service)
        cluster.node(name).guard.kill(service)
        cluster.pass_time(2)
        places += cluster.running(service) or ["nowhere"]
    return places


def failures(cluster, at="gamma"):
    return cluster.health(at).services[0].failures


@pytest.mark.tier("all")
def test_server_that_hangs_after_each_start_moves_within_five_minutes():
    cluster = started(web("check = /bin/check", "fall = 3"))
    begin, alpha = cluster.now, cluster.node("alpha")
    while cluster.running("web") != ["beta"]:
        assert cluster.now < begin + 300
        cluster.pass_time(5)
        alpha.guard.inject("ill", "web", 1000)
        assert cluster.runs("web", within=60) or cluster.running("web") == ["beta"]
        alpha.guard.inject("ill", "web", 0)
        assert cluster.wait(lambda: cluster.running("web"), 5)
    cluster.pass_time(61)
    health = cluster.health("gamma").services[0]
    assert (health.state, health.failures) == (Health.DEGRADED, {"alpha": 4})
    assert health.next_step.endswith("aisctl service clear web/alpha")
    assert health.as_json()["failures"] == {"alpha": 4}
    assert service_lines([health], 0)[-1].text == "    Failures: 4 on alpha"
    assert any(line.startswith("Failures: 4 on alpha. It moves at 4") for line in cluster.why("web"))


@pytest.mark.tier("all")
def test_each_node_is_tried_and_the_last_keeps_restarting_until_a_count_expires():
    cluster = started(web("migration_threshold = 2", "failure_timeout = 115s"))
    assert crash(cluster, 7) == ["alpha", "beta", "beta", "gamma", "gamma", "gamma", "gamma"]
    assert failures(cluster) == {"alpha": 2, "beta": 2, "gamma": 3}
    assert crash(cluster) == ["alpha"]


@pytest.mark.tier("all")
def test_failures_that_are_further_apart_than_the_timeout_never_add_up():
    cluster = started(web("migration_threshold = 2", "failure_timeout = 20s"))
    assert crash(cluster, 3) == ["alpha"] * 3
    assert failures(cluster) == {"alpha": 1}
    cluster.pass_time(20)
    assert failures(cluster) == {}


def test_steps_that_fail_together_are_one_failure():
    cluster = started(web("address = 192.0.2.10/24 192.0.2.11/24", "migration_threshold = 2"))
    cluster.pass_time(1)
    runner = cluster.engine().local.runners[0]
    for component in runner.unit.components:
        runner.on_fault(component, "has failed")
    runner.reconcile()
    cluster.pass_time(10)
    assert (cluster.running("web"), failures(cluster)) == (["alpha"], {"alpha": 1})


@pytest.mark.tier("all")
@pytest.mark.parametrize("lines", ["nodes = alpha\nmigration_threshold = 1", "migration_threshold = 0"])
def test_service_that_cannot_or_must_not_move_is_restarted_without_a_back_off(lines):
    assert crash(started(web(lines)), 5) == ["alpha"] * 5


@pytest.mark.tier("all")
def test_service_moves_at_its_next_failure_once_a_node_is_usable():
    cluster = started(web("nodes = alpha beta", "migration_threshold = 1"))
    assert cluster.order(Operation.LOCK, "beta") == "OK"
    assert crash(cluster, 2) == ["alpha", "alpha"]
    assert cluster.order(Operation.UNLOCK, "beta") == "OK"
    assert crash(cluster) == ["beta"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("target", ["web", "web/alpha", "alpha"])
def test_clear_resets_the_count(target):
    cluster = started(web("migration_threshold = 2"))
    crash(cluster)
    assert cluster.order(Operation.REPAIRED, target, at="beta") == "OK"
    cluster.pass_time(1)
    assert failures(cluster) == {}
    assert cluster.order(Operation.REPAIRED, target) == "there is no failure to clear"
    assert crash(cluster, 2) == ["alpha", "beta"]


@pytest.mark.tier("all")
def test_reload_gives_no_role_to_a_node_that_has_reached_the_threshold():
    text = web("migration_threshold = 1", "nodes = alpha beta gamma", "failback = 0s")
    cluster = started(text)
    assert crash(cluster, 2, every=70) == ["beta", "gamma"]
    cluster.pass_time(10)
    serial = cluster.engine().table.last_serial
    cluster.reload(text + web("enabled = no", name="other"), at="gamma")
    cluster.pass_time(5)
    assert (cluster.running("web"), cluster.engine().table.last_serial) == (["gamma"], serial)


@pytest.mark.tier("all")
def test_count_survives_a_reload_and_other_daemons_but_not_its_own():
    cluster = started(web())
    crash(cluster)
    cluster.reload(web(name="other") + web("migration_threshold = 3"))
    for name, expected in (("gamma", {"alpha": 1}), ("alpha", {})):
        cluster.node(name).guard.restart("upgrade")
        cluster.pass_time(10)
        assert cluster.running("web") == ["alpha"]
        assert cluster.health("gamma").services[1].failures == expected


@pytest.mark.tier("all")
@pytest.mark.parametrize(("lines", "node"), [((), "beta"), (("optional = yes",), "alpha")])
def test_failing_follower_takes_its_leader_along_unless_it_is_optional(lines, node):
    cluster = started(web() + web("with = web", "migration_threshold = 2", *lines, name="shop"))
    assert crash(cluster, 2, service="shop") == ["alpha", node]
    assert cluster.running("web") == [node]


def test_failing_copy_moves_to_a_free_node():
    cluster = Failover(web("copies = 2", "migration_threshold = 1"), settings=CALM).start()
    assert cluster.runs("web", "alpha", "beta", within=60)
    for name, expected in (("alpha", ["beta", "gamma"]), ("beta", ["beta", "gamma"])):
        cluster.pass_time(ROUND)
        cluster.node(name).guard.kill("web")
        cluster.pass_time(2)
        assert sorted(cluster.running("web")) == expected


@pytest.mark.tier("all")
def test_failing_replica_is_restarted_if_no_node_is_free():
    text = "service db {\nagent = ocf:sim:replica\nstandby = all\nmigration_threshold = 2\n}"
    cluster = Failover(text, settings=CALM).start()
    assert cluster.wait(lambda: len(cluster.running("db", "replica")) == 3, 60)
    for _ in range(3):
        cluster.pass_time(ROUND)
        cluster.node("beta").guard.kill("db")
    cluster.pass_time(ROUND)
    assert (len(cluster.running("db", "replica")), failures(cluster)) == (3, {"beta": 3})
