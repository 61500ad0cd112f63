"""Whatever happens, what a queue has taken is in it or was read, under each configuration."""

from __future__ import annotations

from itertools import product

import pytest

from tests.unit.services.msg.histories import World
from tests.unit.services.msg.support import MsgContext

STEPS = 300

CHOICES = list(product(("agreed", "safe"), ("later", "first"), ("go", "wait")))


@pytest.mark.parametrize(("guarantee", "removal", "partition"), CHOICES)
@pytest.mark.parametrize("crashes", [0, 2])
def test_each_message_is_there_or_was_read(
    guarantee: str, removal: str, partition: str, crashes: int
) -> None:
    for seed in range(4):
        world = World(seed, 3 + seed % 3, guarantee=guarantee, removal=removal, partition=partition)
        world.run(STEPS, crashes=crashes)
        assert world.taken
        world.judge()


@pytest.mark.parametrize(
    ("seed", "crashes", "why"),
    [
        (9, 0, "its queue became one with another, and a node that was away still had the old one"),
        (7, 2, "its sender died, and met nodes again that knew less than those who had the message"),
    ],
)
def test_what_a_node_that_was_away_takes_for_read_or_for_new(seed: int, crashes: int, why: str) -> None:
    world = World(seed, 3 + seed % 3, guarantee="safe", removal="later", partition="go")
    world.run(STEPS, crashes=crashes)
    world.judge()


def test_quorum_that_comes_back_without_a_new_ring_brings_nothing_back() -> None:
    for seed in (2, 8, 15):
        world = World(seed, 3 + seed % 3, guarantee="agreed", removal="later", partition="wait")
        world.run(400)
        world.judge()


def test_a_message_that_is_overtaken_is_missed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Histories show it if nodes could speak between two rings: they are worth something."""

    def speak(self: MsgContext, parts: list[bytes], *, safe: bool = False) -> bool:
        (self.urgent if self.synchronising or self.between else self.ordinary).append(b"".join(parts))
        return True

    monkeypatch.setattr(MsgContext, "multicast", speak)
    world = World(35, 5, guarantee="agreed", removal="later", partition="go")
    world.run(STEPS)
    with pytest.raises(AssertionError, match="lost"):
        world.judge()
