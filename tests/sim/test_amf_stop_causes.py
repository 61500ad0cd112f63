"""The cause of a stop is recorded once, and decides whether a slow systemd unit gets its own timeout."""

from __future__ import annotations

from dataclasses import replace
from math import inf

import pytest

from aisexec.services.failover.amf.runner import waits
from aisexec.services.failover.amf.table.records import StopCause
from aisexec_ipc.layouts.amf import Operation
from tests.conftest import variant
from tests.harness.failover import Failover
from tests.harness.shared.sim.nodes import software
from tests.harness.simulated import FAST

DEFAULT_STOP = 30.0
SAVE_TIME = 40.0
MARGIN = 4.0
CHECKS = """
node_check drain {
    drain = /etc/drain
    OPTION
}
node_check disk {
    space = /srv 10%
}
"""


def service(name, *lines):
    return "\n".join((f"service {name} {{", *lines, "}\n"))


def db(*lines):
    return service("db", "unit = db.service", *lines)


def checked(option=""):
    return CHECKS.replace("OPTION", option) + db("node_checks = drain disk")


def unit_on(cluster, node):
    return cluster.node(node).guard.kernel.systemd.unit("db.service")


def start(text, *, needs=SAVE_TIME, nodes=2):
    cluster = Failover(text, nodes, settings=replace(FAST, token=3.0, consensus=3.6))
    unit = unit_on(cluster, "alpha")
    unit.stop_time, unit.stop_timeout = needs, "15min"
    assert cluster.start().wait(lambda: unit.state == "active", 30)
    cluster.pass_time(2)
    return cluster, unit


def fail_check(cluster, check, *nodes):
    for node in nodes:
        software(cluster, node).failing_checks.add(check)


def is_killed(cluster, unit):
    """Wait for a unit that needs SAVE_TIME to stop, and return True if it does not get that time."""
    assert cluster.wait(lambda: unit.state == "deactivating", 20)
    main = unit.main
    assert cluster.wait(lambda: unit.main is not main, SAVE_TIME + MARGIN)
    return bool(unit.kills)


def causes(cluster, at="alpha"):
    return {has.stop_cause for units in cluster.engine(at).table.assignments for has in units.values()}


def restart(cluster, name):
    node = cluster.node(name)
    node.leave()
    assert cluster.wait(lambda: not node.up, 10)
    node.start()
    assert cluster.wait(lambda: node.up and cluster.engine(name).table.may_assign, 15)


# A check that has failed before the stop.


def miss_one_check(*, needs):
    cluster, unit = start(db("check = /bin/check", "every = 10s", "fall = 3"), needs=needs)
    cluster.node("alpha").guard.inject("ill", "db", 1000)
    checks = next(iter(cluster.engine().local.runners.values())).unit.checks
    assert cluster.wait(lambda: checks.problems, 12)
    return cluster, unit


def test_hung_unit_moves_once_its_check_has_confirmed_the_hang():
    cluster, unit = miss_one_check(needs=inf)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert not cluster.wait(lambda: unit.state == "deactivating", 4)  # the third failure is still to come
    assert cluster.wait(lambda: unit.state == "deactivating", 2)
    assert not cluster.wait(lambda: unit.kills, DEFAULT_STOP - 1)
    assert cluster.wait(lambda: unit_on(cluster, "beta").state == "active", 6)


@pytest.mark.parametrize("misses", [variant(1), 2])
def test_one_pass_keeps_the_stop_planned(misses):
    cluster, unit = miss_one_check(needs=SAVE_TIME)
    cluster.node("alpha").guard.inject("ill", "db", 2 * (misses - 1))
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert not is_killed(cluster, unit)


def test_maintenance_during_the_repeated_check_postpones_the_stop():
    cluster, unit = miss_one_check(needs=inf)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    assert not cluster.wait(lambda: unit.state != "active", 20)


@pytest.mark.tier("all")
def test_shutdown_of_a_dependency_waits_for_the_repeated_check():
    base = service("base", "run = /bin/base", "nodes = beta")
    app = db("nodes = alpha", "after = base", "check = /bin/check", "every = 10s", "fall = 12")
    cluster, unit = start(base + app, needs=0.0, nodes=3)
    cluster.node("alpha").guard.inject("ill", "db", 1000)
    runners = cluster.engine().local.runners.values()
    assert cluster.wait(lambda: any(runner.unit.checks.problems for runner in runners), 12)
    cluster.node("beta").stop_scale = 1.0  # the real daemon's limit
    cluster.node("beta").leave()
    assert not cluster.wait(lambda: not cluster.running("base"), 45)
    actions = [action.action for health in cluster.health("gamma").services for action in health.actions]
    assert actions == ["repeated check"]
    assert cluster.wait(lambda: not cluster.node("beta").up, 25)
    assert unit.state != "active"
    cluster.pass_time(MARGIN)
    assert not any(health.actions for health in cluster.health("gamma").services)


# Failures of other services.


def test_dependent_of_a_crashed_node_keeps_the_default_timeout():
    base = service("base", "run = /bin/base", "nodes = gamma beta")
    cluster, unit = start(base + db("nodes = alpha", "after = base"), needs=inf, nodes=3)
    cluster.node("gamma").end("power")
    assert cluster.wait(lambda: unit.state == "deactivating", 30)
    assert cluster.runs("base", "beta", within=MARGIN)
    assert cluster.wait(lambda: unit.kills, DEFAULT_STOP + 1)


@pytest.mark.tier("all")
@pytest.mark.parametrize("restarts_daemon", [False, True])
def test_later_failure_makes_a_planned_stop_urgent(restarts_daemon):
    base = service("base", "run = /bin/base", "nodes = gamma beta", "migration_threshold = 1")
    cluster, unit = start(base + db("nodes = alpha", "after = base"), needs=inf, nodes=3)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    cluster.pass_time(2)
    assert StopCause.URGENT not in causes(cluster)
    cluster.node("gamma").guard.kill("base")
    assert cluster.runs("base", "beta", within=MARGIN)
    cluster.pass_time(1)
    assert StopCause.URGENT in causes(cluster, "beta")
    if restarts_daemon:
        cluster.node("alpha").guard.restart("stop")
    assert cluster.wait(lambda: unit.kills, DEFAULT_STOP + MARGIN)


def test_failure_that_is_over_leaves_the_next_stop_planned():
    base = service("base", "run = /bin/base", "nodes = beta")
    cluster, unit = start(base + db("nodes = alpha", "after = base", "restart_with = base"), needs=0.0)
    main = unit.main
    unit.stop_time = SAVE_TIME  # for the next process
    cluster.node("beta").guard.kill("base")
    assert cluster.wait(lambda: unit.main not in (None, main) and unit.state == "active", 10)
    cluster.pass_time(1)
    assert not cluster.engine().table.recovering
    assert cluster.order(Operation.RESTART, "base") == "OK"
    assert not is_killed(cluster, unit)


def test_lost_copy_of_a_service_leaves_its_later_restart_planned():
    base = service("base", "run = /bin/base", "copies = all", "nodes = beta gamma")
    cluster, unit = start(base + db("nodes = alpha", "after = base", "restart_with = base"), nodes=3)
    cluster.node("gamma").end("power")
    assert cluster.wait(lambda: cluster.engine().table.recovering, 30)
    cluster.pass_time(2)
    assert unit.state == "active"
    assert cluster.order(Operation.RESTART, "base") == "OK"
    assert not is_killed(cluster, unit)


def test_leader_that_moves_for_its_failed_follower_keeps_the_default_timeout():
    web = service("web", "run = /bin/web", "with = db", "after = db", "migration_threshold = 1")
    cluster, unit = start(db() + web)
    cluster.node("alpha").guard.kill("web")
    assert is_killed(cluster, unit)


@pytest.mark.parametrize("has_failed", [True, variant(False)])
def test_making_way_is_urgent_only_for_a_failed_service(has_failed):
    web = service("web", "run = /bin/web", "nodes = beta alpha", "migration_threshold = 1")
    cluster, unit = start(web + db("apart = web"))
    if has_failed:
        cluster.node("beta").guard.kill("web")
    else:
        assert cluster.order(Operation.LOCK, "beta") == "OK"
    assert is_killed(cluster, unit) is has_failed


# Followers that fail without their leader.

FOLLOWERS = {
    "exits": (["run = /bin/web"], "fail"),
    "fails its check": (["run = /bin/web", "check = /bin/check", "every = 1s", "start = 1s"], "ill"),
}
OPERATIONS = {
    "restart": (Operation.RESTART, "db"),
    "move": (Operation.SI_SWAP, "db", "beta"),
    "standby": (Operation.LOCK, "alpha"),
}


def follower(*lines, leader="db"):
    return service("web", *lines, f"with = {leader}", "migration_threshold = 1")


def inject_everywhere(cluster, fault, seconds):
    for node in cluster.nodes.values():
        node.guard.inject(fault, "web", seconds)
        if fault == "fail":
            node.guard.kill("web")


def health_of(cluster, name):
    return next(health for health in cluster.health().services if health.name == name)


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["fails its check", variant("exits")])
@pytest.mark.parametrize("work", ["restart", *map(variant, ("move", "standby", "edit"))])
def test_failures_of_a_follower_neither_shorten_planned_work_nor_move_the_service(work, kind):
    lines, fault = FOLLOWERS[kind]
    cluster, unit = start(db() + follower(*lines), nodes=3)
    start_time = 8.0
    for name in ("alpha", "beta"):
        unit_on(cluster, name).start_time = start_time
    if work == "edit":
        cluster.reload(service("db", "run = /bin/first", "unit = db.service") + follower(*lines))
    else:
        assert cluster.order(*OPERATIONS[work]) == "OK"
    assert cluster.wait(lambda: unit.state == "deactivating", 5)
    inject_everywhere(cluster, fault, SAVE_TIME + start_time - 1)
    cluster.pass_time(5)
    assert "It waits for db." in health_of(cluster, "web").reason
    assert not is_killed(cluster, unit)
    cluster.pass_time(start_time + MARGIN)
    expected = ["alpha" if work in ("restart", "edit") else "beta"]
    assert cluster.running("db", "unit") == cluster.running("web") == expected
    assert not cluster.engine().table.failures


def test_follower_of_a_follower_waits_too():
    middle = service("middle", "run = /bin/middle", "with = db")
    cluster, _ = start(db() + middle + follower("run = /bin/web", leader="middle"), needs=5.0)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    inject_everywhere(cluster, "fail", 4)
    cluster.pass_time(5 + MARGIN)
    assert cluster.running("db", "unit") == cluster.running("web") == ["alpha"]


@pytest.mark.tier("all")
def test_waiting_followers_cost_no_work(monkeypatch):
    names = [f"web{number}" for number in range(10)]
    followers = "".join(service(name, "run = /bin/web", "with = db") for name in names)
    cluster, _ = start(db() + followers, needs=5.0)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    for name in names:
        cluster.node("alpha").guard.kill(name)
    cluster.pass_time(1)
    asked = []
    may_start = waits.may_start
    monkeypatch.setattr(waits, "may_start", lambda unit, step: asked.append(step) or may_start(unit, step))
    cluster.pass_time(1)
    assert len(asked) <= len(names)
    assert not any(map(cluster.running, names))
    assert cluster.wait(lambda: all(cluster.running(name) == ["alpha"] for name in names), 3 + MARGIN)


def test_follower_that_still_fails_after_the_restart_moves_its_leader():
    cluster, _ = start(db() + follower("run = /bin/web"), needs=3.0)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    cluster.node("alpha").guard.inject("fail", "web", 1000)
    cluster.node("alpha").guard.kill("web")
    assert cluster.wait(lambda: unit_on(cluster, "beta").state == "active", 10)
    assert cluster.runs("web", "beta", within=MARGIN)


def test_follower_that_gives_up_just_before_a_restart_does_not_move_its_leader():
    web = follower("unit = web.service", "check = /bin/check", "every = 1s")
    cluster, _ = start(db() + web, needs=6.0)
    slow = cluster.node("alpha").guard.kernel.systemd.unit("web.service")
    slow.main.stop_time = 3.0
    cluster.node("alpha").guard.inject("ill", "web", 3)
    assert cluster.wait(lambda: slow.state == "deactivating", 3)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    assert not cluster.wait(lambda: StopCause.URGENT in causes(cluster), 6 + MARGIN)
    assert cluster.running("db", "unit") == cluster.running("web", "unit") == ["alpha"]


def test_follower_waits_for_no_leader_that_starts_after_it():
    cluster, _ = start(db("after = web") + follower("run = /bin/web"), needs=0.0)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.wait(lambda: not cluster.running("web"), MARGIN)
    cluster.node("alpha").guard.inject("fail", "web", 1000)
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert cluster.wait(lambda: unit_on(cluster, "beta").state == "active", 10)


def test_move_for_a_follower_waits_for_the_end_of_a_restart():
    cluster, _ = start(db() + follower("run = /bin/web"), needs=6.0)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    cluster.pass_time(1)
    assert cluster.order(Operation.LOCK, "web/alpha") == "OK"
    cluster.pass_time(1)
    assert cluster.engine().table.actives(0) == [0]
    assert cluster.wait(lambda: unit_on(cluster, "beta").state == "active", 20)


# Node checks.


@pytest.mark.parametrize("option", ["", variant("if_all_fail = stop")])
def test_drain_is_planned_work(option):
    cluster, unit = start(checked(option))
    fail_check(cluster, "drain", "alpha")
    assert not is_killed(cluster, unit)
    assert cluster.wait(lambda: unit_on(cluster, "beta").state == "active", MARGIN)


@pytest.mark.parametrize(("nodes", "is_urgent"), [(["alpha"], True), (["alpha", "beta"], False)])
def test_drain_is_urgent_only_if_another_check_also_moves_the_service(nodes, is_urgent):
    cluster, unit = start(checked())
    fail_check(cluster, "drain", "alpha")
    fail_check(cluster, "disk", *nodes)
    assert is_killed(cluster, unit) is is_urgent


def test_check_that_passes_again_leaves_the_stop_urgent():
    cluster, unit = start(checked())
    fail_check(cluster, "disk", "alpha")
    assert cluster.wait(lambda: unit.state == "deactivating", 10)
    software(cluster, "alpha").failing_checks.clear()
    cluster.pass_time(5)
    assert StopCause.URGENT in causes(cluster)
    assert is_killed(cluster, unit)


def test_chain_stops_in_order_while_a_check_fails_on_all_nodes():
    base = service("base", "run = /bin/base", "node_checks = disk")
    middle = service("middle", "run = /bin/middle", "after = base", "node_checks = disk")
    top = db("after = middle", "node_checks = drain disk")
    cluster, unit = start(CHECKS.replace("OPTION", "") + base + middle + top, needs=10.0)
    fail_check(cluster, "disk", "alpha", "beta")
    cluster.pass_time(6)
    assert cluster.order(Operation.LOCK, "base") == "OK"
    assert cluster.wait(lambda: unit.state == "deactivating", 1)
    assert not cluster.wait(lambda: not (cluster.running("base") and cluster.running("middle")), 9)
    assert cluster.wait(lambda: not cluster.running("base"), MARGIN)
    assert unit.kills == 0


# The status.


@pytest.mark.parametrize("operation", [Operation.SI_SWAP, variant(Operation.LOCK), Operation.RESTART])
def test_status_names_the_limit_of_a_slow_stop_and_how_to_end_it(operation):
    cluster, unit = start(db(), needs=inf)
    assert cluster.order(operation, "db") == "OK"
    cluster.pass_time(DEFAULT_STOP - 1)
    assert not cluster.health("beta").services[0].slow_stops
    cluster.pass_time(3)
    (health,) = cluster.health("beta").services
    text = (
        "On alpha, its planned stop may take up to 15 min;"
        " if it hangs, run `systemctl kill --signal=KILL db.service` there."
    )
    assert health.slow_stops == (text,)
    assert health.reason.count(text) == 1
    assert health.in_transition
    unit.group.kill()
    cluster.pass_time(MARGIN)
    (health,) = cluster.health("beta").services
    assert (health.slow_stops, health.in_transition) == ((), False)


# Members that join.


def test_move_stays_planned_when_a_member_restarts():
    cluster, unit = start(db("nodes = alpha beta"), nodes=3)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    restart(cluster, "gamma")
    assert StopCause.URGENT not in causes(cluster)
    assert not is_killed(cluster, unit)


def test_urgent_stop_stays_urgent_when_a_member_restarts():
    base = service("base", "run = /bin/base", "nodes = beta")
    cluster, unit = start(base + db("nodes = alpha", "after = base", "restart_with = base"), nodes=3)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    cluster.pass_time(1)
    cluster.node("beta").guard.kill("base")
    cluster.pass_time(2)
    restart(cluster, "gamma")
    assert StopCause.URGENT in causes(cluster)
    assert is_killed(cluster, unit)
