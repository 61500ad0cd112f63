"""With two nodes and fencing, `aisctl maintenance on` succeeds only if the peer cannot fence unawares."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.operations.logbook import Command
from aisexec_tools.sim.plans.plan import parse


def maintenance_on(steps):
    result = run(parse(f"seed 1\nnodes 1 2\ninit fence=1\nheal 20\n{steps}\n"))
    assert not result.failed, result.what
    commands = (one for one in result.history.logbook if isinstance(one, Command))
    return next(one for one in commands if one.argv[1:3] == ("maintenance", "on"))


@pytest.mark.parametrize(("node", "peer"), [(1, "node2"), (2, "node1")])
def test_command_fails_if_the_cable_is_already_cut(node, peer):
    command = maintenance_on(f"4 cable {node} out\n5 maintenance {node} on")
    assert command.status
    assert f"maintenance is on here, but {peer} is lost, and could fence this node" in command.errors


def test_command_is_refused_while_the_peer_cannot_be_fenced():
    command = maintenance_on("3 board 2 broken\n4 unplug 2\n15 maintenance 1 on")
    assert command.status
    assert "confirm-off node2" in command.errors
    assert "maintenance is on" not in command.errors


@pytest.mark.parametrize("loss", ["unplug", "leave"])
def test_command_succeeds_once_the_peer_is_fenced_or_has_left(loss):
    assert not maintenance_on(f"4 {loss} 2\n15 maintenance 1 on").status
