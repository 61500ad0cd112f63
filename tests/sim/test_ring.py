"""The timing of a ring. Its safety properties are covered by the seeded runs."""

import pytest

from aisexec.totem._reception import holds_token
from aisexec_tools.sim.cluster.history import TokenHeld
from aisexec_tools.sim.cluster.token_watch import HOLD_THRESHOLD
from tests.harness.simulated import formed

ALL = (1, 2, 3)


@pytest.mark.parametrize("speaker", [1, 3])
def test_idle_ring_holds_the_token_and_wakes_at_once(speaker):
    cluster = formed(ALL)
    cluster.pass_time(5)
    stats = cluster.totem(1).stats
    before = stats.orf_token_tx
    cluster.pass_time(10)
    assert stats.orf_token_tx - before < 10 / cluster.totem(1).core.settings.hold * 1.2
    cluster.say(speaker, b"wake")
    assert cluster.wait(lambda: cluster.delivered[2], 0.01)


def test_dead_node_is_removed_after_the_timeouts():
    cluster = formed(ALL)
    settings = cluster.totem(1).core.settings
    cluster.nodes[3].end("crash")
    at = cluster.now
    cluster.settle([1, 2])
    assert settings.consensus < cluster.now - at < settings.token + settings.consensus + 0.2


def test_a_node_that_leaves_is_not_waited_for():
    cluster = formed(ALL)
    cluster.nodes[3].leave()
    cluster.settle([1, 2], within=0.5)


def test_token_of_a_previous_ring_does_not_count_as_held():
    """A single-node ring delays no other node, however long it waits for its clients."""
    cluster = formed([1, 2])
    program = cluster.connect(1, 10)
    tokens = []

    def drop(source, target, frame):
        if target == 1 and holds_token([(frame, "")]):
            tokens.append(frame)
        return bool(tokens)

    cluster.drop = drop
    cluster.settle([1])
    cluster.hear(1, tokens[0])
    program.join(b"g")
    for count in range(100):
        program.mcast(b"alone")
        assert cluster.wait(lambda: len(program.messages) > count, 1.0)  # noqa: B023
        cluster.pass_time(0.001)
    assert cluster.nodes[1].process.waited > HOLD_THRESHOLD
    cluster.heal()
    cluster.settle([1, 2])
    assert not [record for record in cluster.history.records if isinstance(record, TokenHeld)]
