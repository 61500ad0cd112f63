"""After a minute without a score, the status explains the wait, and its next step ends it."""

import json

import pytest

from aisexec.services.failover.amf.health.elections import RISK, SCORE_WAIT
from aisexec_ipc.status.advice import Act, Fact
from aisexec_ipc.status.health import ClusterHealth
from aisexec_tools.sim.cluster.electing_agent import AGENT
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.operations.logbook import Recovery
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import kept_rows
from tests.golden.failover.script import perform
from tests.golden.failover.world import World

pytestmark = pytest.mark.tier("ci")

MINUTE = f"run {SCORE_WAIT + 15}"
WAITED = "It has waited more than a minute for the agent to score a current replica."
OTHER_AGENT = "ocf:sim:Database"


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world
        kept_rows.check(world.site.history)


def play(world, *commands):
    for command in commands:
        perform(world, command)


def boot(world, count, agent=AGENT, *commands, roles="standby = all"):
    play(world, f"service db: agent = {agent}; {roles}", f"nodes {count}", *commands)
    play(world, "ready")


def aisctl(world, *words):
    return world.terminal.run(world.site.running[-1], "aisctl", *words)


def status(world):
    return ClusterHealth.from_json(json.loads(aisctl(world, "status", "--json").output)).services[0]


def promote(node):
    return ("aisctl", "service", "promote", "db", node, "--accept-data-loss")


def ways_out(world):
    return [step.argv or (step.act, *step.nodes) for step in status(world).advice.steps]


def follow(world, argv):
    command = aisctl(world, *argv[1:])
    assert command.status == 0, command.errors
    play(world, "settle")
    return status(world).active


def test_any_agent_gets_a_minute(world):
    boot(world, 2, OTHER_AGENT, "score node1 none", "score node2 none")
    play(world, "run 35")
    assert status(world).reason == "It is not running: no replica has been promoted yet."
    play(world, "run 15")
    service = status(world)
    assert service.reason == f"{WAITED} Current: node1, node2. Scored: none. {RISK}"
    assert ways_out(world) == [promote("node1"), promote("node2")]
    assert all(step.may_lose_data and step.requires[0].fact is Fact.NEWEST for step in service.advice.steps)
    assert service.in_transition, "`service start` must go on waiting for a slow agent"
    why = aisctl(world, "service", "why", "db").output
    assert service.reason in why
    assert service.next_step in why
    assert follow(world, promote("node2")) == ("node2",)


@pytest.mark.tier("all")
def test_minute_begins_when_the_last_current_replica_has_started(world):
    play(world, f"service db: agent = {OTHER_AGENT}; standby = all; start = 5min", "nodes 2")
    play(world, "score node1 none", "score node2 none", "slow node2 start 90", "run 85")
    assert not status(world).advice.may_lose_data
    play(world, "run 45")
    assert not status(world).advice.may_lose_data
    play(world, "run 30")
    assert status(world).advice.may_lose_data


@pytest.mark.tier("all")
def test_stale_replica_with_a_score_is_named_but_not_offered(world):
    boot(world, 3, OTHER_AGENT, "score node1 10", "score node2 5", "score node3 none")
    play(world, "aisctl node standby node2", "settle", "aisctl service stop db", "score node1 -1")
    play(world, "aisctl node unstandby node2", "aisctl service start db --no-wait", MINUTE)
    reason = status(world).reason
    assert "Current: node1 (last primary, negative score), node3. Scored: node2 (stale)." in reason
    assert ways_out(world) == [promote("node1"), promote("node3")]


@pytest.mark.tier("all")
def test_absent_stale_replica_of_another_agent_is_not_asked_for(world):
    boot(world, 3, OTHER_AGENT, "score node1 10", "score node2 none")
    play(world, "shut-down node3", "settle", "aisctl service stop db", "score node1 -1")
    play(world, "aisctl service start db --no-wait", MINUTE)
    assert ways_out(world) == [promote("node1"), promote("node2")]


@pytest.mark.tier("all")
def test_missing_score_of_another_agent_is_not_overridden(world):
    boot(world, 2, OTHER_AGENT)
    play(world, "shut-down node1", "settle", "score node2 none", "power-off node2", "run 1")
    play(world, "power-on node1", "power-on node2", MINUTE)
    assert (status(world).active, ways_out(world)) == ((), [promote("node2")])


def test_several_primaries_get_no_command_that_would_be_refused(world):
    boot(world, 2, OTHER_AGENT, "score node1 none", "score node2 none", roles="promoted = all")
    play(world, MINUTE)
    assert status(world).reason.startswith(WAITED)
    assert ways_out(world) == [(Act.REMOVE_CAUSE, "node1")]


@pytest.mark.tier("all")
def test_node_that_is_asked_for_after_an_orderly_shutdown_ends_the_wait(world):
    boot(world, 3)
    for name in "node1", "node2", "node3":
        play(world, f"shut-down {name}", "settle")
    play(world, "power-on node1", "power-on node2", MINUTE, "settle")
    assert ways_out(world)[0] == (Act.BRING_BACK, "node3")
    play(world, "power-on node3", "settle")
    assert status(world).active


@pytest.mark.tier("all")
def test_simulated_operator_follows_the_advice():
    steps = "8 destroy 1\n8 unplug 2\n8 unplug 3\n"
    outcome = run(parse(f"seed 1\nnodes 1 2 3\ninit fence=1 database=1 writer=1\nheal 20\n{steps}"))
    assert not outcome.violation
    first = next(entry for entry in outcome.history.logbook if isinstance(entry, Recovery))
    assert any(step.endswith("aisctl service promote sql node2 --accept-data-loss") for step in first.steps)
