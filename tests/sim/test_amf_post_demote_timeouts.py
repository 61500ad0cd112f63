"""A post-demote that times out while it applies a relay log is repeated before the promotion."""

import pytest

from aisexec.services.failover.amf.positions.mariadb import RELAY_LOG_QUERY
from tests.conftest import variant
from tests.golden.failover.script import perform
from tests.golden.failover.transcript import Phase
from tests.golden.failover.world import World

TIMEOUT = 20.0
"""The notify timeout of the simulated agent."""


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world


def play(world, *commands):
    for command in commands:
        perform(world, command)


def calls(world):
    actions = (entry for entry in world.entries if entry.phase is Phase.ACTION and entry.node == "node2")
    return [entry.text.removeprefix("db ") for entry in actions]


def lose_primary(world, agent="mysql", end="power-off node1"):
    """End the primary, and wait until the first post-demote of its replica has timed out."""
    play(world, f"service db: agent = ocf:heartbeat:{agent}; standby = all", "nodes 2", "score node1 10")
    play(world, "ready", "slow node2 post-demote 1000")
    world.entries.clear()
    play(world, end, "until node2 post-demote", f"run {TIMEOUT + 10}")


@pytest.mark.tier("all")
@pytest.mark.parametrize("end", ["power-off node1", variant("aisctl service move db node2 --no-wait")])
def test_promotion_waits_for_a_repetition_that_ends(world, end):
    lose_primary(world, end=end)
    assert calls(world).count("post-demote") == 2
    assert "promote" not in calls(world)
    play(world, "slow node2 post-demote 1", f"run {TIMEOUT}")
    assert calls(world).count("post-demote") == 3
    assert "promote" in calls(world)


@pytest.mark.tier("all")
def test_status_names_the_wait_and_its_command_ends_it(world):
    lose_primary(world)
    world.entries.clear()
    status = " ".join(world.terminal.run(world.node("node2"), "aisctl", "status").output.split())
    assert "post-demote has timed out (attempt 2 is running)" in status
    assert "run STOP SLAVE there" in status
    command = "aisctl service promote db node2 --accept-data-loss"
    assert command in status
    play(world, command, f"run {TIMEOUT}")
    assert "post-demote" not in calls(world)
    assert "promote" in calls(world)


@pytest.mark.tier("all")
def test_no_number_of_timeouts_gives_up_the_relay_log(world):
    lose_primary(world)
    play(world, f"run {15 * TIMEOUT}")
    assert calls(world).count("post-demote") > 15
    assert "promote" not in calls(world)


@pytest.mark.tier("all")
def test_stop_waits_for_one_attempt_at_most(world):
    lose_primary(world)
    play(world, "aisctl service stop db --no-wait", f"run {TIMEOUT}")
    assert calls(world).count("post-demote") == 2
    assert "stop" in calls(world)


@pytest.mark.tier("ci")
def test_action_of_another_agent_is_not_repeated(world):
    lose_primary(world, "Stateful")
    assert calls(world).count("post-demote") == 1
    assert "promote" in calls(world)


@pytest.mark.tier("all")
@pytest.mark.parametrize(("backlog", "gain"), [(0, 0), (1, 0), (0, 1)])
def test_replica_that_has_applied_all_is_promoted_although_no_attempt_ends(world, backlog, gain):
    """The real agent never ends the action beside MySQL 8.0.26, nor a repetition beside any server."""
    lose_primary(world)
    kernel = world.node("node2").guard.kernel
    usual = kernel.find_program

    def answer(process):
        read = 900 + gain * int(world.site.now)  # the replica may still be reading from the old primary
        columns = {5: "bin.000002", 6: read, 9: "bin.000002", 21: read - backlog}
        process.finish(0.1, 0, "status\n" + "\t".join(str(columns.get(place, "")) for place in range(50)))

    def find_program(process):
        return answer if process.argv[-1].endswith(RELAY_LOG_QUERY) else usual(process)

    kernel.find_program = find_program
    play(world, f"run {TIMEOUT}")
    is_done = not (backlog or gain)
    assert ("promote" in calls(world)) == is_done
    assert calls(world).count("post-demote") == (2 if is_done else 3)
