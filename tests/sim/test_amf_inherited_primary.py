"""A restarted daemon inherits a primary whose change was deferred, and stops it like any other."""

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.runner.trouble import interruption_of
from aisexec_guard.core.commands import StopCommand
from aisexec_tools.sim.cluster.agents import DOES_NOT_RUN, FIXED, RUNS
from tests.golden.failover.script import perform
from tests.golden.failover.transcript import Phase
from tests.golden.failover.world import World

OLD = "agent = ocf:sim:Database port=1; standby = all"
NEW = "agent = ocf:sim:Database port=2; standby = all"

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world


def play(world, *commands):
    for command in commands:
        perform(world, command)


def inherit(world, old=OLD, new=NEW, restarted=("node1",), count=2):
    """Make node1 the primary, and restart daemons while maintenance defers a change."""
    play(world, f"service db: {old}", f"nodes {count}", "score node1 10", "ready", "aisctl maintenance on")
    play(world, f"service db: {new}", "aisctl config apply amf.conf")
    for name in restarted:
        play(world, f"restart-daemon {name}", "ready")
    assert unit_of(world, "node1").inherited


def engine(world, name):
    return world.node(name).executive.services[Amf.id]


def unit_of(world, name):
    return next(unit for unit in engine(world, name).local.neighbours.units.values() if unit.replica)


def test_replica_is_not_taken_for_a_primary_after_its_restart(world):
    inherit(world)
    play(world, "aisctl maintenance off", "ready", "aisctl service move db node2")
    assert interruption_of(unit_of(world, "node1")) == "Database is not promoted"


@pytest.mark.parametrize("count", [2, 3])
def test_replica_that_is_lost_beside_the_inherited_primary_becomes_stale(world, count):
    inherit(world, new=f"{OLD}; stop = 9s", count=count)  # a changed parameter would mean other data
    play(world, "power-off node2", "run 15")
    table = engine(world, "node1").table
    assert 2 not in table.replica_record(table.cluster.groups[0]).current


def calls(world):
    return [f"{entry.node} {entry.text}" for entry in world.entries if entry.phase is not Phase.COMMAND]


def assert_order(world, *expected):
    assert [call for call in dict.fromkeys(calls(world)) if call in expected] == list(expected), calls(world)


def assert_restarted(world):
    assert not unit_of(world, "node1").inherited
    assert [name for name in ("node1", "node2") if unit_of(world, name).role.may_write] == ["node1"]


CASES = {
    "the primary's daemon": {},
    "both daemons": {"restarted": ("node1", "node2")},
    "a changed step above": {"old": f"run = proxy 1; {OLD}", "new": f"run = proxy 2; {OLD}"},
    "a new step above": {"new": f"run = proxy; {OLD}"},
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("case", CASES)
def test_replica_stops_after_the_demotion_and_its_notifications(world, case):
    inherit(world, **CASES[case])
    play(world, "slow node1 demote 4", "aisctl maintenance off", "settle")
    demotion = "node1 db demote", "node1 db demote returns 0"
    assert_order(world, "node2 db pre-demote", *demotion, "node2 db post-demote", "node2 db stop")
    assert_restarted(world)


@pytest.mark.tier("all")
@pytest.mark.parametrize("failure", [f"monitor {DOES_NOT_RUN}", f"monitor {RUNS}", "demote 1"])
def test_replica_follows_a_primary_that_is_not_demoted_until_that_has_stopped(world, failure):
    """With the new parameters, the agent may find no server, or another one."""
    inherit(world)
    play(world, f"fail node1 {failure}", "slow node1 stop 4", "aisctl maintenance off", "settle")
    stop = "node1 db stop", "node1 db stop returns 0"
    assert_order(world, "node2 db pre-demote", *stop, "node2 db post-demote", "node2 db stop")
    assert ("node1 db demote" in calls(world)) == failure.startswith("demote")
    assert_restarted(world)


@pytest.mark.tier("all")
def test_guard_keeps_the_old_parameters_for_the_stop(world):
    inherit(world, restarted=("node1", "node2"))
    play(world, "aisctl maintenance off --no-wait")
    for name in "node1", "node2":
        play(world, f"until {name} stop")
        guard = world.node(name).guard.driver.core
        resources = guard.context.components[unit_of(world, name).replica.name]
        assert [one.env[FIXED] for one in resources if isinstance(one, StopCommand)] == ["1"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("action", ["pre-demote", "demote", "post-demote", "pre-stop"])
@pytest.mark.parametrize("event", ["restart-daemon node1", "aisctl maintenance on"])
def test_interrupted_stop_is_completed(world, event, action):
    inherit(world)
    play(world, "aisctl maintenance off --no-wait", f"until node1 {action}", event, "settle")
    if "maintenance" in event:
        play(world, "aisctl maintenance off", "settle")
    assert calls(world).count("node1 db stop") == 1
    assert_restarted(world)


@pytest.mark.tier("all")
def test_dependent_stops_before_the_demotion(world):
    play(world, "service web: run = server; with = db; after = db")
    inherit(world)
    play(world, "slow web stop 2", "aisctl maintenance off", "settle")
    assert_order(world, "node1 web server has stopped", "node1 db pre-demote", "node2 db stop")
