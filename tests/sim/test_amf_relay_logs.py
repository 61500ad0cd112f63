"""Beside the previous release, MariaDB's agent compares GTIDs only after the relay logs are applied."""

import pytest

from aisexec_tools.sim.cluster.agents import notification_of, variables_of
from aisexec_tools.sim.cluster.electing_agent import AGENT
from tests.golden.failover.script import perform
from tests.golden.failover.world import World

pytestmark = pytest.mark.tier("ci")

MONITOR_TIME = 5.0


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world


def play(world, *commands):
    for command in commands:
        perform(world, command)


def keep_in_relay_log(node, row):
    """Apply the row only in post-demote, and let the monitors be so slow that one sees the primary's end."""
    kernel, database = node.guard.kernel, node.electing.database()
    find_usual = kernel.find_program

    def find_program(process):
        usual = find_usual(process)
        if process.argv[-1] == "monitor":
            return lambda process: process.after(MONITOR_TIME, lambda: usual(process))
        if process.argv[-1] == "notify" and notification_of(variables_of(process)) == "post-demote":
            return lambda process: (database.rows.append(row), usual(process))
        return usual

    kernel.find_program = find_program


def test_replica_that_has_received_most_is_elected_although_it_has_not_applied_it(world):
    play(world, f"service db: agent = {AGENT}; standby = all; every = 1s", "nodes 3")
    for node in world.agents:
        node.is_previous_release = True
    play(world, "ready")
    first, second, third = (node.electing.database() for node in world.agents)
    second.source = third.source = ""
    first.write()
    keep_in_relay_log(world.node("node3"), first.rows[-1])
    play(world, "power-off node1", "settle", "settle")
    assert third.is_primary
    assert second.rows == third.rows == first.rows
