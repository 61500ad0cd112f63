"""The status's SINCE is the time since the state in that row began, whether or not anybody has asked."""

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.status.health import Health
from tests.conftest import variant
from tests.golden.failover.script import perform
from tests.golden.failover.world import World

AGENT = "service db: agent = ocf:sim:Database; every = 1s"
PROGRAM = "service db: run = /bin/db"


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world


def play(world, *commands):
    for command in commands:
        perform(world, command)


def row(world):
    """Return the state of the service and its SINCE."""
    observer = world.node("node2").executive.services[Amf.id].health
    (service,) = observer.cluster().services
    return service.state, observer.view().wall_time - service.since


def about(seconds):
    return pytest.approx(seconds, abs=2.0)


def test_healthy_counts_from_the_end_of_the_outage(world):
    play(world, AGENT, "nodes 2", "ready", "run 30", "slow node1 start 15", "crash node1 db", "run 10")
    assert row(world) == (Health.FAILED, about(9))
    play(world, "run 17")
    assert row(world) == (Health.HEALTHY, about(10))


@pytest.mark.tier("ci")
def test_outage_that_is_too_brief_for_a_verdict_counts(world):
    play(world, PROGRAM, "nodes 2", "ready", "run 30", "crash node1 db", "run 10")
    assert row(world) == (Health.HEALTHY, about(10))


@pytest.mark.tier("ci")
def test_states_that_a_standby_causes_have_their_own_times(world):
    play(world, AGENT, "nodes 2", "ready", "run 30", "aisctl node standby node2", "run 20")
    assert row(world) == (Health.DEGRADED, about(20))
    play(world, "aisctl node unstandby node2", "run 10")
    assert row(world) == (Health.HEALTHY, about(10))
    play(world, "aisctl service stop db", "run 15")
    assert row(world) == (Health.STOPPED, about(15))


@pytest.mark.tier("ci")
def test_degraded_after_a_failover_counts_from_the_new_start(world):
    play(world, AGENT, "nodes 2", "ready", "run 30", "slow node2 start 15", "power-off node1")
    play(world, "until node2 start", "run 25")
    assert row(world) == (Health.DEGRADED, about(10))


@pytest.mark.parametrize("service", [PROGRAM, variant(AGENT, tier="ci")])
def test_crash_loop_keeps_its_time(world, service):
    play(world, service, "nodes 2", "ready", "run 30")
    for second in range(1, 36):
        for node in world.agents:
            node.guard.kill("db")
        play(world, "run 1")
        state, since = row(world)
        if second > 20:
            assert state in (Health.FAILED, Health.DEGRADED)
            assert 10 < since <= second + 1


@pytest.mark.tier("ci")
def test_edit_of_another_service_changes_no_time(world):
    play(world, AGENT, "nodes 2", "ready", "run 30")
    _, before = row(world)
    began = world.site.now
    world.services = {"first": ["run = /bin/first"], **world.services}
    play(world, "aisctl config apply amf.conf --yes", "run 10")
    observer = world.node("node2").executive.services[Amf.id].health
    (db,) = (service for service in observer.cluster().services if service.name == "db")
    assert observer.view().wall_time - db.since == about(before + world.site.now - began)
