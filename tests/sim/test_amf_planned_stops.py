"""A planned stop gives a systemd unit its own timeout, and a failure takes that time away again."""

from __future__ import annotations

from dataclasses import replace
from math import inf

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.conftest import variant
from tests.harness.failover import NAMES, Failover
from tests.harness.simulated import FAST

DB = "service db {\n mount = /dev/sdb1 /srv/db ext4\n unit = db.service\n}\n"
OTHER = "service other {\n run = /bin/other\n}\n"
DEFAULT_STOP = 30.0
SAVE_TIME = 40.0
MARGIN = 4.0


def db_on(cluster, node):
    return cluster.node(node).guard.kernel.systemd.unit("db.service")


def create(text=DB, nodes=2):
    return Failover(text, nodes, settings=replace(FAST, token=3.0, consensus=3.6))


def start(text=DB, *, needs=SAVE_TIME, own_timeout="15min", nodes=2):
    cluster = create(text, nodes)
    unit = db_on(cluster, "alpha")
    unit.stop_time = needs
    unit.stop_timeout = own_timeout
    assert cluster.start().wait(lambda: unit.state == "active", 30)
    cluster.pass_time(2)
    return cluster, unit


def move(cluster):
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"


def stops_within(cluster, unit, seconds):
    main = unit.main
    return cluster.wait(lambda: unit.main is not main, seconds)


def runs_on(cluster):
    return [node for node in NAMES[: cluster.count] if db_on(cluster, node).state == "active"]


def shut_down(cluster):
    cluster.node("alpha").stop_scale = 1.0
    cluster.node("alpha").leave()


PLANNED = {
    "move": (move, ["beta"]),
    "stop": (lambda cluster: cluster.order(Operation.LOCK, "db"), []),
    "restart": (lambda cluster: cluster.order(Operation.RESTART, "db"), ["alpha"]),
    "standby": (lambda cluster: cluster.order(Operation.LOCK, "alpha"), ["beta"]),
    "change": (lambda cluster: cluster.reload(DB.replace("/srv/db", "/srv/data")), ["alpha"]),
    "replace": (lambda cluster: cluster.reload(DB.replace("db.service", "new.service")), []),
    "remove step": (lambda cluster: cluster.reload(DB.replace("unit = db.service", "")), []),
    "remove": (lambda cluster: cluster.reload(OTHER), []),
}
IN_CI = ("move", "replace", "remove")


@pytest.mark.tier("all")
@pytest.mark.parametrize("restarts_daemon", [False, True])
@pytest.mark.parametrize("step", [step if step in IN_CI else variant(step) for step in PLANNED])
def test_planned_stop_kills_nothing(step, restarts_daemon):
    cluster, unit = start()
    act, nodes = PLANNED[step]
    act(cluster)
    cluster.pass_time(3)
    assert unit.state == "deactivating"
    if restarts_daemon:
        cluster.node("alpha").guard.restart("stop")
    assert stops_within(cluster, unit, SAVE_TIME)
    assert unit.kills == 0
    assert "beta" not in runs_on(cluster)
    cluster.pass_time(MARGIN)
    assert runs_on(cluster) == nodes
    assert not any(service.in_transition for service in cluster.health().services)


def test_daemon_restart_between_the_stop_and_the_start_of_a_change_moves_nothing():
    cluster, unit = start(needs=1.0)
    PLANNED["change"][0](cluster)
    waits = cluster.engine().local.neighbours.waits
    assert cluster.wait(lambda: unit.state == "inactive" and waits, MARGIN)
    cluster.node("alpha").guard.restart("stop")
    cluster.pass_time(MARGIN)
    assert runs_on(cluster) == ["alpha"]


@pytest.mark.tier("all")
def test_shutdown_waits_for_the_units_own_timeout():
    cluster, unit = start(needs=150.0)
    shut_down(cluster)
    assert stops_within(cluster, unit, 150 + MARGIN)
    assert unit.kills == 0


def test_status_names_the_stop_and_the_units_check_does_not_end_it():
    cluster, unit = start(DB.replace("}", "check = systemctl is-active db.service\n every = 1s\n}"))
    move(cluster)
    cluster.pass_time(DEFAULT_STOP + MARGIN)
    (db,) = cluster.health("beta").services
    assert [(action.node, action.step, action.action) for action in db.actions] == [("alpha", "unit", "stop")]
    assert db.in_transition
    assert not db.last_failure
    assert unit.kills == 0


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("line", "own_timeout", "seconds"), [("", "50s", 50), ("", "5s", DEFAULT_STOP), ("stop = 10s", "50s", 10)]
)
def test_hung_unit_is_killed_at_the_timeout_that_applies(line, own_timeout, seconds):
    cluster, unit = start(DB.replace("}", f"{line}\n}}"), needs=inf, own_timeout=own_timeout)
    move(cluster)
    assert not stops_within(cluster, unit, seconds - 1)
    assert cluster.wait(lambda: runs_on(cluster) == ["beta"], MARGIN)
    assert unit.kills == 1


AFTER_PROGRAM = "service db {\n run = /bin/other\n unit = db.service\n}\n"


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_moving", [False, True])
@pytest.mark.parametrize(
    "text",
    [AFTER_PROGRAM, OTHER + DB.replace("}", "with = other\n after = other\n restart_with = other\n}")],
    ids=["step", "dependency"],
)
def test_failure_keeps_the_default_timeout(text, is_moving):
    cluster, unit = start(text, needs=inf)
    if is_moving:
        assert cluster.order(Operation.LOCK, "alpha") == "OK"
        cluster.pass_time(2)
    cluster.node("alpha").guard.kill(*(("db", "other") if text == AFTER_PROGRAM else ("other",)))
    assert not stops_within(cluster, unit, DEFAULT_STOP - MARGIN)
    assert stops_within(cluster, unit, 2 * MARGIN)


def test_expired_lease_ends_a_planned_stop_before_the_takeover():
    cluster, unit = start("service db {\n unit = db.service\n}", needs=inf, nodes=3)
    move(cluster)
    cluster.pass_time(2)
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: runs_on(cluster), DEFAULT_STOP - MARGIN)
    assert unit.kills == 1


def test_dead_link_keeps_the_default_timeout():
    cluster, unit = start(DB.replace("}", "address = 192.0.2.10/24 eth1\n}"), needs=inf)
    cluster.node("alpha").guard.kernel.set_carrier("eth1", is_up=False)
    assert cluster.wait(lambda: runs_on(cluster) == ["beta"], DEFAULT_STOP + MARGIN)
    assert unit.kills == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("has_failed", [False, True])
@pytest.mark.parametrize(
    ("lines_of_other", "lines_of_db", "operation"),
    [
        ("migration_threshold = 1", "with = other", Operation.SI_SWAP),
        ("nodes = beta", "nodes = alpha\n after = other\n restart_with = other", Operation.RESTART),
    ],
    ids=["moves with it", "restarts with it"],
)
def test_stop_for_another_service_is_planned_unless_that_has_failed(
    lines_of_other, lines_of_db, operation, has_failed
):
    cluster, unit = start(OTHER.replace("}", f"{lines_of_other}\n}}") + DB.replace("}", f"{lines_of_db}\n}}"))
    if has_failed:
        cluster.node(cluster.running("other")[0]).guard.kill("other")
    else:
        assert cluster.order(operation, "other") == "OK"
    assert stops_within(cluster, unit, SAVE_TIME + MARGIN)
    assert unit.kills == has_failed


def test_dead_link_of_a_dependency_on_another_node_keeps_the_default_timeout():
    other = OTHER.replace("}", "address = 192.0.2.10/24 eth1\n nodes = beta alpha\n}")
    cluster, unit = start(other + DB.replace("}", "nodes = alpha\n after = other\n}"), needs=inf)
    assert cluster.running("other") == ["beta"]
    cluster.node("beta").guard.kernel.set_carrier("eth1", is_up=False)
    assert cluster.runs("other", "alpha", within=DEFAULT_STOP + MARGIN)
    assert unit.kills == 1
