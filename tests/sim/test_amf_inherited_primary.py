"""A restarted daemon inherits a primary whose change was deferred, and stops it like any other."""

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.runner.trouble import interruption_of
from tests.golden.failover.script import perform
from tests.golden.failover.transcript import Phase
from tests.golden.failover.world import World

OLD = "agent = ocf:sim:Database port=1; standby = all"
NEW = "agent = ocf:sim:Database port=2; standby = all"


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
    (unit,) = engine(world, name).local.neighbours.units.values()
    return unit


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
