"""The simulated agent elects as `ocf:heartbeat:mariadb` does. Only the previous release lets it."""

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec_tools.sim.cluster.electing_agent import AGENT
from tests.golden.failover.script import perform
from tests.golden.failover.world import World


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world


def play(world, *commands):
    for command in commands:
        perform(world, command)


def boot(world, count, parameters=""):
    play(world, f"service db: agent = {AGENT} {parameters}; standby = all", f"nodes {count}")
    for node in world.agents:
        node.is_previous_release = True
    play(world, "ready")


def database(world, name):
    return world.node(name).electing.database()


def primaries(world):
    return [node.name for node in world.agents if database(world, node.name).is_primary]


def attributes(world, name):
    table = world.node("node2").executive.services[Amf.id].table
    values = {node.name: table.attributes.value(AttributeKey(node.nodeid, name)) for node in world.agents}
    return {node: value for node, value in values.items() if value is not None}


def test_first_node_wins_a_tie_and_its_promotion_deletes_the_gtids(world):
    boot(world, 3)
    assert primaries(world) == ["node1"]
    assert attributes(world, "master-db.mariadb") == {"node1": "100"}
    assert attributes(world, "db.mariadb-gtid") == {}


def test_highest_gtid_among_all_but_one_wins(world):
    boot(world, 3)
    database(world, "node2").source = ""
    database(world, "node1").write()
    play(world, "power-off node1", "settle", "settle")
    assert primaries(world) == ["node3"]
    assert database(world, "node2").gtid == "0-1-2"


def test_one_of_three_does_not_elect(world):
    boot(world, 3)
    play(world, "aisctl node standby node3", "power-off node1", "settle", "settle")
    assert attributes(world, "db.mariadb-gtid") == {"node2": "0-1-1"}
    assert attributes(world, "master-db.mariadb") == {}


def test_empty_gtids_elect_nobody(world):
    boot(world, 2, "empty=1")
    assert attributes(world, "db.mariadb-gtid") == attributes(world, "master-db.mariadb") == {}


def test_new_ring_does_not_restore_the_gtids_that_a_promotion_has_deleted(world):
    boot(world, 3)
    play(world, "power-off node3", "settle")
    assert attributes(world, "db.mariadb-gtid") == {}
