"""Draws lines that lose single datagrams, or that never pass long frames.

In the profile `lines`, one node's line is bad in one direction for 15 s, and the checker "bad lines" reads
every status each second.

* With `datagram-loss`, knet carries frames of 60 kB, and the line loses up to 15 % of their datagrams. Every
  message must reach all nodes within 5 s.
* With `filter`, the line passes no long frame. Every status must show the stall within 10 s, and none may
  blame another node.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec_tools.sim.plans.step import Step

FIRST_SEED: Final = 100
"""Lower seeds get no additional fault, because many tests rely on their timing."""

SHARE: Final = 0.25

BEGIN: Final = 6.0
DURATION: Final = 15.0
"""When the line of the profile `lines` turns bad, and for how many seconds."""


def _draw_line(draw: Random, nodes: tuple[int, ...], at: float, seconds: float) -> Step:
    line = str(draw.choice(nodes)), draw.choice(("in", "out"))
    if draw.random() < 0.5:
        return Step(at, "filter", (*line, "850", f"{seconds:.4f}"))
    return Step(at, "datagram-loss", (*line, str(draw.choice((0.02, 0.1, 0.15))), f"{seconds:.4f}"))


def with_bad_line(plan: Plan) -> Plan:
    """Add a bad line to the other faults of a share of the seeds."""
    draw = Random(f"bad line {plan.seed}")
    if plan.seed < FIRST_SEED or draw.random() >= SHARE:
        return plan
    line = _draw_line(draw, plan.nodes, round(draw.uniform(0, plan.heal / 2), 4), plan.heal / 2)
    return replace(plan, steps=tuple(sorted((*plan.steps, line), key=lambda step: step.at)))


def draw_bad_line(seed: int, count: int | None) -> Plan:
    """Return a plan whose only fault is one bad line, so that delivery can be judged while it lasts."""
    draw = Random(f"lines {seed}")
    nodes = tuple(range(1, 1 + (count or draw.choice((2, 2, 3, 3, 3, 4, 5)))))
    line = _draw_line(draw, nodes, BEGIN, DURATION)
    has_long_frames = line.verb == "datagram-loss"
    size = "100000" if has_long_frames else "900"
    steps = [*(Step(0.0, "start", (str(nodeid),)) for nodeid in nodes), line]
    for place, nodeid in enumerate(draw.sample(nodes, len(nodes)), start=1):
        steps.append(Step(round(BEGIN + place / len(nodes), 4), "raw", (str(nodeid), "1", size, "safe")))
    return Plan(
        seed=seed,
        nodes=nodes,
        network=NetworkProfile(latency=draw.choice((0.0005, 0.002)), knet=float(has_long_frames)),
        timeouts={"token": 3.0, "consensus": 3.6, "net_mtu": 60_000.0 if has_long_frames else 1410.0},
        votes=Votes(two_node=float(len(nodes) == 2)),
        heal=BEGIN + DURATION,
        steps=tuple(steps),
    )
