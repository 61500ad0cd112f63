"""A systemd unit extends its start timeout with EXTEND_TIMEOUT_USEC."""

from dataclasses import replace
from math import inf

import pytest

from aisexec.services.failover.amf.drivers import extended_start, process
from aisexec.services.failover.amf.drivers.systemd import UNLIMITED_TIMEOUT
from aisexec.services.failover.amf.limits import START_EXTENSION_MAX
from aisexec_guard.core.requests import Requests
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover
from tests.harness.simulated import FAST

OWN_TIMEOUT = 40
RECOVERY = 100.0
MARGIN = 3.0
IN_CI = pytest.mark.tier("ci")
OTHER = "service web {\n unit = web.service\n nodes = alpha\n}\n"

pytestmark = pytest.mark.tier("all")


def unit_on(cluster, node):
    return cluster.node(node).guard.kernel.systemd.unit("db.service")


def starting(lines="", *, needs=RECOVERY, extends_for=inf, timeout=f"{OWN_TIMEOUT}s", more=""):
    """Return a cluster in which the unit has just begun to start on alpha. On beta it starts at once."""
    text = f"service db {{\n unit = db.service\n nodes = alpha beta\n {lines}\n}}\n{more}"
    cluster = Failover(text, 3, settings=replace(FAST, token=3.0, consensus=3.6))
    unit = unit_on(cluster, "alpha")
    unit.start_time, unit.start_timeout, unit.extends_for = needs, timeout, extends_for
    assert cluster.start().wait(lambda: unit.state == "activating", 30)
    return cluster, unit


def extended(**options):
    cluster, unit = starting(**options)
    cluster.pass_time(OWN_TIMEOUT + 10)
    assert unit.state == "activating"
    return cluster, unit


def seconds_until_killed(cluster, unit, within):
    main, began_at = unit.main, unit.began_at
    main.stop_time = inf
    assert cluster.wait(lambda: not main.is_alive, within)
    return cluster.node("alpha").guard.kernel.clock.now - began_at


def assert_first_start_succeeds(cluster, unit):
    main = unit.main
    assert cluster.wait(lambda: unit.state == "active", RECOVERY)
    cluster.pass_time(MARGIN)
    assert unit.main is main
    assert not [event.text for event in cluster.read_events("db") if event.failed]
    assert cluster.health().services[0].state.value == "healthy"


@pytest.mark.parametrize("timeout", [f"{OWN_TIMEOUT}s", "5s"])
def test_unit_that_extends_its_start_is_started_once(timeout):
    cluster, unit = extended(timeout=timeout)
    (health,) = cluster.health("beta").services
    assert "On alpha, step unit has extended its start timeout, which it may do by 60 min." in health.reason
    assert [action.action for action in health.actions] == ["extended start"]
    assert health.in_transition
    assert_first_start_succeeds(cluster, unit)


@pytest.mark.tier("all")
@IN_CI
def test_reload_for_another_unit_does_not_end_an_extended_start():
    cluster, unit = extended(more=OTHER)
    assert cluster.order(Operation.RESTART, "web") == "OK"
    cluster.pass_time(MARGIN)
    assert unit.loaded_start_timeout == OWN_TIMEOUT + START_EXTENSION_MAX
    assert_first_start_succeeds(cluster, unit)
    assert not unit.loaded_start_timeout


@pytest.mark.parametrize(
    ("options", "lines", "limit"),
    [
        pytest.param({"extends_for": 0.0}, "", OWN_TIMEOUT, marks=IN_CI),
        ({"extends_for": None}, "", OWN_TIMEOUT),
        ({"extends_for": 50.0}, "", 75),
        ({}, "start = 35s", 35),
        ({"timeout": "infinity"}, "", UNLIMITED_TIMEOUT),
    ],
)
def test_start_that_is_not_extended_times_out(options, lines, limit):
    cluster, unit = starting(lines, needs=1e6, **options)
    cluster.pass_time(limit - MARGIN)
    assert unit.state == "activating"
    cluster.pass_time(2 * MARGIN)
    assert [event.action for event in cluster.read_events("db") if event.failed][:1] == ["start"]


def test_unit_that_hangs_is_killed_as_soon_as_one_that_cannot_extend():
    clusters = (starting(needs=1e6, extends_for=seconds) for seconds in (None, 0.0))
    plain, notifying = (seconds_until_killed(cluster, unit, 200) for cluster, unit in clusters)
    assert notifying <= plain + 1.5 * extended_start.POLL_INTERVAL


def test_extension_has_a_limit(monkeypatch):
    for module in (extended_start, process):
        monkeypatch.setattr(module, "START_EXTENSION_MAX", 120.0)
    cluster, unit = starting(needs=1e6)
    main = unit.main
    cluster.pass_time(OWN_TIMEOUT + 120 - MARGIN)
    assert main.is_alive
    assert cluster.wait(lambda: not main.is_alive, 2 * MARGIN)
    text = "it has extended its start timeout by more than 2 min"
    assert cluster.wait(lambda: text in cluster.engine().table.units[0].note, 600)


def test_older_guard_keeps_the_first_timeout(monkeypatch):
    monkeypatch.setattr(Requests, "_extend_start", lambda self, request: None)
    cluster, unit = starting()
    main = unit.main
    assert cluster.wait(lambda: not main.is_alive, OWN_TIMEOUT + MARGIN)


def assert_moves_to_beta(cluster, unit, within=10):
    other = unit_on(cluster, "beta")
    assert cluster.wait(lambda: other.state != "inactive", within)
    assert not unit.group.processes
    assert cluster.wait(lambda: other.state == "active", MARGIN)


def test_stop_ends_an_extended_start():
    cluster, unit = extended()
    unit.main.stop_time = 2.0
    unit.result = "timeout"  # as after the reload that precedes the stop
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.wait(lambda: unit.state == "inactive", 2.0 + MARGIN)
    cluster.pass_time(MARGIN)
    assert not [event.text for event in cluster.read_events("db") if "kill" in event.text]
    assert (unit.loaded_start_timeout, unit.kills, cluster.health().services[0].actions) == (0, 0, ())


@pytest.mark.parametrize("entity", ["db/alpha", "alpha"])
def test_stop_on_one_node_moves_an_extended_start(entity):
    cluster, unit = extended()
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "a start or stop is in progress"
    assert cluster.order(Operation.LOCK, entity) == "OK"
    assert_moves_to_beta(cluster, unit)


def test_shutdown_ends_an_extended_start():
    cluster, unit = extended()
    cluster.node("alpha").leave()
    assert_moves_to_beta(cluster, unit)
    assert cluster.wait(lambda: not cluster.node("alpha").up, MARGIN)


def test_expired_lease_ends_an_extended_start():
    cluster, unit = extended(needs=1e6)
    cluster.node("alpha").pause()
    assert_moves_to_beta(cluster, unit, within=60)


def test_restart_of_the_daemon_waits_for_an_extended_start():
    cluster, unit = extended()
    main, node = unit.main, cluster.node("alpha")
    incarnation = node.incarnation
    node.restart(away=1.0)
    assert cluster.wait(lambda: node.incarnation != incarnation, RECOVERY)
    cluster.pass_time(10)
    assert (unit.state, unit.main) == ("active", main)
