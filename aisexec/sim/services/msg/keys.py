"""Section `msg` of the nodes' configuration: every combination is somebody's."""

from __future__ import annotations

import random
from typing import Final

from aisexec.icmap import Value, text
from aisexec.sim.checkers.calls import held
from aisexec.sim.cluster.history import History

GUARANTEE: Final = "msg.guarantee"
REMOVAL: Final = "msg.removal"
PARTITION: Final = "msg.partition"


def keys(seed: int) -> dict[str, Value]:
    """See SimulatedService."""
    draw = random.Random(f"msg {seed}")
    return {
        GUARANTEE: text("safe" if seed % 4 < 2 else "agreed"),
        REMOVAL: text(draw.choice(("later", "later", "first"))),
        PARTITION: text(draw.choice(("go", "wait"))),
    }


def is_safe(history: History) -> bool:
    """A program is told when all nodes have its message."""
    return history.keys.get(GUARANTEE) == text("safe")


def removes_first(history: History) -> bool:
    """A message leaves its queue before it is read."""
    return history.keys.get(REMOVAL) == text("first")


def waits(history: History) -> bool:
    """Without quorum nothing is done."""
    return history.keys.get(PARTITION) == text("wait")


def waits_in_the_end(history: History) -> bool:
    """Too few nodes are up, or a quorum device has let the last one down."""
    return waits(history) and any(one.content.waits for one in held(history, "msg", "end", "rest"))
