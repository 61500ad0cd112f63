"""The `mariadb` agent elects the primary while a member runs the previous release."""

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.sim.cluster.electing_agent import AGENT
from tests.golden.failover.script import perform
from tests.golden.failover.world import World

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world


def play(world, *commands):
    for command in commands:
        perform(world, command)


def boot(world, count, agent=AGENT):
    play(world, f"service db: agent = {agent}; standby = all", f"nodes {count}")
    for node in world.agents:
        node.is_previous_release = True
    play(world, "ready")


def database(world, name):
    return world.node(name).electing.database()


def primaries(world):
    return [node.name for node in world.agents if database(world, node.name).is_primary]


def table_of(world):
    return next(node for node in world.agents if node.serving).executive.services[Amf.id].table


def nodes_with(world, part):
    """Return the nodes that have an attribute with this text in its name."""
    attributes = table_of(world).attributes
    return sorted(f"node{key.nodeid}" for key in attributes if part in key.name and attributes.value(key))


def power_cycle(world):
    names = [node.name for node in world.agents]
    play(world, *(f"power-off {node.name}" for node in world.agents if node.powered), "run 1")
    play(world, *(f"power-on {name}" for name in names), "settle", "settle")


def restart_all_daemons(world):
    """The primary keeps running, and its score is lost with the table."""
    play(world, "aisctl maintenance on", "settle")
    play(world, *(f"restart-daemon {node.name} 3" for node in world.agents), "settle")
    play(world, "aisctl maintenance off", "settle")


def make_first_node_stale(world, count, agent=AGENT):
    """Let node2 take over. All nodes have the same rows, so the agent's next choice is node1."""
    boot(world, count, agent)
    play(world, "shut-down node1", "settle", "settle")
    assert primaries(world) == ["node2"]


@pytest.mark.parametrize("agent", [AGENT, "ocf:local:mariadb"])
def test_last_primary_is_promoted_after_an_orderly_shutdown(world, agent):
    make_first_node_stale(world, 2, agent)
    play(world, "shut-down node2", "settle")
    power_cycle(world)
    assert primaries(world) == nodes_with(world, "master-") == ["node2"]
    play(world, "power-off node2", "settle", "settle")
    assert primaries(world) == ["node1"]


def test_failover_after_the_promotion_of_the_last_primary_compares_gtids(world):
    make_first_node_stale(world, 3)
    power_cycle(world)
    assert primaries(world) == nodes_with(world, "master-") == ["node2"]
    database(world, "node1").source = ""
    database(world, "node2").write()
    play(world, "power-off node2", "settle", "settle")
    assert primaries(world) == ["node3"]


def test_last_primary_waits_if_a_current_replica_has_another_gtid(world):
    make_first_node_stale(world, 3)
    database(world, "node2").write()
    database(world, "node1").rows = list(database(world, "node3").rows)
    database(world, "node3").source = ""
    database(world, "node2").rows.pop()
    power_cycle(world)
    assert (primaries(world), nodes_with(world, "master-")) == ([], ["node1"])
    play(world, "aisctl service promote db node3 --accept-data-loss", "settle", "settle")
    assert primaries(world) == nodes_with(world, "master-") == ["node3"]


def test_no_other_replica_replaces_an_absent_last_primary(world):
    make_first_node_stale(world, 3)
    play(world, "power-on node1", "settle")
    play(world, "aisctl node standby node1", "settle", "power-off node2", "settle")
    play(world, "aisctl node unstandby node1", "settle", "settle")
    assert primaries(world) == []
    play(world, "power-on node2", "settle", "settle")
    assert primaries(world) == ["node2"]


def test_last_primary_that_has_lost_its_data_is_not_promoted(world):
    make_first_node_stale(world, 2)
    database(world, "node2").rows = []
    power_cycle(world)
    assert primaries(world) == []


def test_last_primary_that_was_restored_waits_beside_a_stale_replica_with_more_rows(world):
    boot(world, 2)
    database(world, "node1").write()
    play(world, "shut-down node1", "settle", "settle", "shut-down node2", "settle")
    database(world, "node2").rows.pop()
    power_cycle(world)
    play(world, "crash node1 db", "settle", "run 60")
    assert primaries(world) == []
    assert "aisctl service promote db node1 --accept-data-loss" in aisctl(world, "service why db").output
    play(world, "aisctl service promote db node1 --accept-data-loss", "settle", "settle")
    assert (primaries(world), len(database(world, "node2").rows)) == (["node1"], 2)


@pytest.mark.parametrize(
    ("stop", "start"),
    [(["aisctl node standby node2", "settle"], ["aisctl node unstandby node2"]), (["crash node2 db"], [])],
    ids=["stop", "crash"],
)
def test_gtid_from_before_a_start_does_not_promote_the_last_primary(world, stop, start):
    make_first_node_stale(world, 3)
    play(world, "power-off node2", "power-off node3", "run 1", "power-on node1", "power-on node2")
    play(world, "settle", "settle")
    assert nodes_with(world, "-gtid") == ["node1", "node2"]
    play(world, *stop)
    database(world, "node2").rows = []
    play(world, *start, "settle", "power-on node3", "settle", "settle")
    assert "node2" not in primaries(world)
    assert database(world, "node1").rows == database(world, "node3").rows != []


def test_missing_score_of_another_agent_is_not_overridden(world):
    boot(world, 2, "ocf:sim:Database")
    play(world, "shut-down node1", "settle", "score node2 none")
    power_cycle(world)
    assert (nodes_with(world, "master-"), table_of(world).actives(0)) == (["node1"], [])


@pytest.mark.parametrize("count", [2, 3])
def test_replicas_do_not_elect_after_a_restart_of_all_daemons(world, count):
    boot(world, count)
    restart_all_daemons(world)
    assert primaries(world) == nodes_with(world, "master-") == ["node1"]
    assert nodes_with(world, "-gtid") == []
    if count == 3:
        database(world, "node2").source = ""
    database(world, "node1").write()
    play(world, "power-off node1", "settle", "settle")
    assert primaries(world) == [f"node{count}"]


@pytest.mark.parametrize("end", ["crash node1 db", "aisctl node standby node1", "aisctl service restart db"])
def test_placeholder_ends_with_the_primary(world, end):
    boot(world, 2)
    restart_all_daemons(world)
    play(world, end, "settle", "settle")
    assert len(primaries(world)) == 1
    assert nodes_with(world, "master-") == primaries(world)


def aisctl(world, line):
    return world.terminal.run(world.node("node2"), "aisctl", *line.split())


@pytest.mark.parametrize("absence", ["aisctl node standby node3", "shut-down node3"])
def test_standby_of_the_primary_is_refused_while_too_few_replicas_would_elect(world, absence):
    boot(world, 3)
    play(world, absence, "settle")
    refused = aisctl(world, "node standby node1")
    assert refused.status == 1
    assert "the agent needs 2 running replicas to elect, and has 1" in " ".join(refused.errors.split())
    assert "aisctl service stop db" in refused.errors
    assert primaries(world) == ["node1"]
    assert aisctl(world, "service stop db").status == aisctl(world, "node standby node1").status == 0


@pytest.mark.parametrize(
    ("count", "nodes", "successors"),
    [(2, "1", ["node2"]), (3, "1", ["node2"]), (2, "21", []), (3, "321", [])],
)
def test_standby_is_accepted_with_enough_replicas_or_none(world, count, nodes, successors):
    boot(world, count)
    for number in nodes:
        assert aisctl(world, f"node standby node{number}").status == 0
        play(world, "settle")
    assert primaries(world) == successors


@pytest.mark.parametrize("count", [2, 3])
def test_service_is_healthy_while_enough_replicas_would_elect(world, count):
    boot(world, count)
    assert aisctl(world, "status").status == 0
    assert "the agent would elect the next primary of db" in aisctl(world, "node what-if node1").output


def test_service_is_degraded_while_too_few_replicas_would_elect(world):
    boot(world, 3)
    play(world, "aisctl node standby node3", "settle")
    status = " ".join(aisctl(world, "status").output.split())
    assert "no failover target (node2: the agent needs 2 running replicas to elect, and has 1" in status
    assert "aisctl node unstandby node3" in status
    assert "would elect" not in aisctl(world, "node what-if node1").output
