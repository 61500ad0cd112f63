"""Generates partitions that heal in stages, faster than rings can form."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence

from aisexec_tools.sim.plans.step import Step

GAPS = (0.01, 0.05, 0.1, 0.2)
"""The possible delays between two stages of healing, in seconds."""


def draw_staged_heal(
    draw: random.Random, nodes: Sequence[int], at: float, timeout: float, consensus: float
) -> list[Step]:
    """Split the nodes into up to five partitions, let their rings form, and then merge them pairwise.

    Occasionally a node is isolated again while the new membership is being agreed.
    """
    formed = timeout + consensus
    count = draw.choice((2, 3, 5))
    side = {node: draw.randrange(count) for node in nodes}
    steps: list[Step] = []

    def part(sides: Mapping[int, int], span: float) -> None:
        nonlocal at
        names = sorted(set(sides.values()))
        parts = "/".join(",".join(str(n) for n in nodes if sides[n] == name) for name in names)
        steps.append(Step(round(at, 4), "partition", (parts, f"{span:.4f}")))
        at += span

    span = formed * draw.choice((0.7, 1.2, 1.5, 2.5))
    while len(names := sorted(set(side.values()))) > 1:
        part(side, span)
        gone, other = draw.sample(names, 2)
        side = {node: other if name == gone else name for node, name in side.items()}
        span = draw.choice(GAPS)
    for _ in range(draw.choice((0, 1, 1, 2))):
        at += draw.uniform(0.0, GAPS[-1])
        lost = draw.choice(nodes)
        part({node: int(node == lost) for node in nodes}, draw.choice((0.05, 0.2, 1.1 * timeout, formed)))
    return steps
