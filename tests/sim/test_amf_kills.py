"""The history says which stops have needed a kill. tests/golden/failover/ shows the commands' warnings."""

from dataclasses import replace
from math import inf

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.events import KILLED
from tests.conftest import variant
from tests.harness.failover import Failover
from tests.harness.simulated import FAST

TIMEOUT = 2.0
STEPS = {
    "program": "run = /bin/db",
    "program with a stop command": "run = /bin/db\nstop = /bin/stop-db",
    "unit": "unit = db.service",
}


def text_of(step, *lines):
    return "\n".join(("service db {", *lines, step, f"stop = {TIMEOUT}s", "}\n"))


def started(step, stop_time):
    cluster = Failover(text_of(step), 2, settings=replace(FAST, token=3.0, consensus=3.6)).start()
    assert cluster.wait(lambda: cluster.engine().table.actives(0), 10)
    for things in cluster.node("alpha").guard.kernel.holdings.values():
        for thing in things:
            thing.stop_time = stop_time
    return cluster


def stops(cluster):
    """Return the stops in beta's history, as a command that waits there would find them."""
    assert cluster.wait(lambda: not any(cluster.engine("beta").table.assignments), 5 * TIMEOUT)
    return [event for event in cluster.read_events(at="beta") if event.action == "stop"]


def kills(events):
    return [event.text for event in events if event.exit_status == KILLED]


@pytest.mark.parametrize("kind", STEPS)
def test_stop_that_outlasts_its_timeout_is_recorded_before_it_is_confirmed(kind):
    cluster = started(STEPS[kind], inf)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    (kill,) = kills(stops(cluster))
    assert "needed a kill" in kill
    cluster.pass_time(1)
    assert not [event for event in stops(cluster) if "succeeded" in event.text and event.duration >= TIMEOUT]


@pytest.mark.parametrize("kind", ["program", *map(variant, list(STEPS)[1:])])
def test_stop_that_ends_just_in_time_is_no_kill(kind):
    cluster = started(STEPS[kind], TIMEOUT - 0.1)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    cluster.pass_time(TIMEOUT + 1)
    events = stops(cluster)
    assert "succeeded" in events[-1].text
    assert not kills(events)


def test_kill_by_systemd_is_recorded():
    cluster = started(STEPS["unit"], inf)
    unit = cluster.node("alpha").guard.kernel.systemd.unit("db.service")
    assert cluster.order(Operation.LOCK, "db") == "OK"
    cluster.pass_time(TIMEOUT - 0.5)
    unit.result = "timeout"
    unit.group.kill()
    assert kills(stops(cluster)) == ["stop of step unit needed a kill: the unit's TimeoutStopSec has run out"]


def test_kill_in_an_urgent_stop_is_recorded():
    cluster = started(STEPS["unit"] + "\ncheck = /bin/check\nevery = 1s", inf)
    cluster.node("alpha").guard.inject("ill", "db", 1.5)
    cluster.pass_time(TIMEOUT + 3)
    assert kills(cluster.read_events(at="beta")) == ["stop of step unit needed a kill"]


@pytest.mark.parametrize("kind", ["unit", variant("program")])
def test_kill_by_the_next_daemon_is_recorded(kind):
    cluster = started(STEPS[kind], inf)
    if kind == "unit":
        assert cluster.order(Operation.LOCK, "db") == "OK"
        cluster.pass_time(0.5)
    else:
        cluster.conf(text_of("run = /bin/other"))
        cluster.node("beta").guard.restart("kill")
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(5 * TIMEOUT)
    assert len(kills(cluster.read_events(at="beta"))) == 1
