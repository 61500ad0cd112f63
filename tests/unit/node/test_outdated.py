"""Tests which side exits when a ring has a node that is too old."""

import pytest

from aisexec.node import outdated
from aisexec.node.effects import Shutdown
from tests.harness.shared.unit.single_node import SingleNode


@pytest.mark.parametrize(
    ("peer_serves", "we_serve", "came_along", "members", "stays"),
    [
        pytest.param(False, True, 1, 2, True, id="an outdated node starts"),
        pytest.param(False, False, 1, 2, True, id="both start"),
        pytest.param(True, False, 1, 3, False, id="this node starts beside an outdated cluster"),
        pytest.param(True, False, 2, 3, False, id="two new nodes start beside an outdated one"),
        pytest.param(True, True, 2, 3, True, id="a partition heals and we are the majority"),
        pytest.param(True, True, 2, 4, False, id="a partition heals with equal halves"),
    ],
)
def test_side_that_served_clients_stays(peer_serves, we_serve, came_along, members, stays):
    found = outdated.stays(peer_serves=peer_serves, we_serve=we_serve, came_along=came_along, members=members)
    assert found is stays


def test_expelled_node_logs_the_reason_and_exits():
    node = SingleNode().start()
    node.executive.deliver(b"a", 2, outdated.kill_message(1))
    assert any("too old to join" in line and outdated.ADVICE in line for line in node.lines())
    assert any(isinstance(effect, Shutdown) for effect in node.effects)
