"""In random histories and under every configuration, an acknowledged message is still queued or was read."""

from __future__ import annotations

from itertools import product

import pytest

from tests.unit.services.data.msg.histories import World
from tests.unit.services.data.msg.support import MsgContext

pytestmark = pytest.mark.tier("test")

STEPS = 300

CHOICES = list(product(("agreed", "safe"), ("later", "first"), ("go", "wait")))


@pytest.mark.tier("ci")
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("guarantee", "removal", "partition"), CHOICES)
@pytest.mark.parametrize("crashes", [0, 2])
def test_acknowledged_message_is_queued_or_was_read(
    guarantee: str, removal: str, partition: str, crashes: int
) -> None:
    for seed in range(4):
        world = World(seed, 3 + seed % 3, guarantee=guarantee, removal=removal, partition=partition)
        world.run(STEPS, crashes=crashes)
        assert world.taken
        world.check()


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize(
    ("seed", "crashes", "why"),
    [
        (9, 0, "the queue was merged into another while an absent node kept the old one"),
        (7, 2, "the sender died and rejoined nodes that knew less than the message's holders"),
    ],
)
def test_returning_node_tells_read_messages_from_new_ones(seed: int, crashes: int, why: str) -> None:
    world = World(seed, 3 + seed % 3, guarantee="safe", removal="later", partition="go")
    world.run(STEPS, crashes=crashes)
    world.check()


@pytest.mark.tier("ci")
def test_regaining_quorum_in_the_same_ring_does_not_redeliver() -> None:
    for seed in (2, 8, 15):
        world = World(seed, 3 + seed % 3, guarantee="agreed", removal="later", partition="wait")
        world.run(400)
        world.check()


def test_histories_detect_a_message_lost_by_overtaking(monkeypatch: pytest.MonkeyPatch) -> None:
    """Check the checker: it must notice the loss that results if nodes can send between two rings."""

    def multicast(self: MsgContext, parts: list[bytes], *, safe: bool = False) -> bool:
        (self.urgent if self.synchronising or self.between else self.ordinary).append(b"".join(parts))
        return True

    monkeypatch.setattr(MsgContext, "multicast", multicast)
    world = World(88, 3, guarantee="agreed", removal="later", partition="go")
    world.run(STEPS)
    with pytest.raises(AssertionError, match="lost"):
        world.check()
