"""The profile `silences`: early consensus, which production uses from 16 nodes on, in rings of any size.

Every third seed has single failures with calm periods between them, in which the checkers of early consensus
can judge its timing. The others are plans of the profiles in BORROWED, which test everything else with it.
"""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Final

from aisexec.config.types.lease_length import lease_length
from aisexec.totem.ticks import EARLY_TOKEN_MIN
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec_tools.sim.plans.step import Step

BORROWED: Final = (
    "world", "partitions", "pauses", "world", "lck", "crashes", "lossy", "world", "amf", "reload", "mixed",
    "reunions", "snapshots", "hostile", "power",
)  # fmt: skip

NODE_COUNTS: Final = (2, 3, 3, 4, 5, 5, 6, 7, 9)

TIMEOUTS: Final = {"token": 1.0, "consensus": 1.2, "token_retransmit": 0.238, "hold": 0.19}
"""corosync's default timeouts, as multiples of the token timeout."""

EARLY_SHARE: Final = 0.125
"""The share of all profiles' plans that have an `early_token`."""

EARLY_TOKEN: Final = 0.28
"""That timeout as a multiple of the token timeout, as in the file of `aisctl init`."""

CALM, LASTING = 5.0, 2.0
"""The token timeouts before each failure, and those for which it lasts."""


def borrowed_profile(seed: int) -> str | None:
    """Return the profile whose plan this seed uses, or None if it has single failures."""
    return BORROWED[(seed - seed // 3) % len(BORROWED)] if seed % 3 else None


def with_early_consensus(plan: Plan) -> Plan:
    """Return the plan with early consensus offered by all nodes."""
    return replace(plan, timeouts={**plan.timeouts, "early_consensus": 1.0})


def with_drawn_early_token(plan: Plan) -> Plan:
    """Give a share of the plans an `early_token` and a separate lease, as `aisctl init` does."""
    if "early_token" in plan.timeouts or random.Random(f"short {plan.seed}").random() >= EARLY_SHARE:
        return plan
    return replace(plan, timeouts=_with_early_token(plan.timeouts))


def _with_early_token(timeouts: dict[str, float]) -> dict[str, float]:
    token = timeouts["token"]
    early_token = min(token, max(EARLY_TOKEN_MIN / 1000, round(token * EARLY_TOKEN, 3)))
    lease = round(lease_length(token, timeouts["consensus"]), 3)
    return {"lease": lease, **timeouts, "early_consensus": 1.0, "early_token": early_token}


def draw_single_failures(seed: int, count: int | None = None) -> Plan:
    """Generate a plan with two failures. Without `count`, the seed chooses 2 to 9 nodes.

    Odd seeds have an `early_token`, to which their failures are scaled.
    """
    draw = random.Random(f"silences {seed}")
    nodes = tuple(range(1, (count or draw.choice(NODE_COUNTS)) + 1))
    token = draw.choice((3.0, 5.0)) / (2 if seed % 2 else 1)
    timeouts = {name: round(share * token, 4) for name, share in TIMEOUTS.items()}
    timeouts = _with_early_token(timeouts) if seed % 2 else timeouts
    steps = [Step(0.0, "start", (str(nodeid),)) for nodeid in nodes]
    at = 0.0
    for _ in range(2):
        at += (CALM + draw.random()) * token
        steps += _failure(draw, nodes, at, timeouts.get("early_token", token), LASTING * token)
        at += LASTING * token
        steps += (Step(round(at, 4), "start", (str(nodeid),)) for nodeid in nodes)
    network = NetworkProfile(
        latency=draw.choice((0.0002, 0.002)),
        spread=draw.choice((0.0, 0.002)),
        drift=draw.choice((0.0, 0.001)),
        knet=float(draw.random() < 0.25),
    )
    votes = Votes(device=float(len(nodes) % 2 == 0 and draw.random() < 0.5))
    steps.sort(key=lambda step: step.at)
    return Plan(seed, nodes, network, timeouts, votes, heal=round(at, 4), steps=tuple(steps))


def _failure(
    draw: random.Random, nodes: tuple[int, ...], at: float, token: float, lasts: float
) -> list[Step]:
    """Draw crashes, and with them short pauses, a partition, a one-way link or nothing more."""

    def step(timeouts: float, verb: str, *arguments: object) -> Step:
        return Step(round(at + timeouts * token, 4), verb, tuple(map(str, arguments)))

    others = draw.sample(nodes, len(nodes))
    crashed = [others.pop() for _ in range(draw.randint(0, len(nodes) // 3))]
    steps = [step(-draw.choice((0.0, 0.6)) * draw.random(), "crash", nodeid) for nodeid in crashed]
    some = others[: draw.randint(1, len(others))]
    kind = draw.choice(("pauses", "pauses", "partition", "partition", "cut", "nothing"))
    if kind == "pauses":
        for nodeid in some:
            seconds = round(token * draw.choice((0.3, 0.8, 0.99)), 4)
            steps.append(step(draw.choice((0.0, 0.03, 1.0)) * draw.random(), "pause", nodeid, seconds))
    elif kind == "partition" and len(some) < len(others):
        sides = (",".join(map(str, sorted(side))) for side in (some, set(nodes) - set(some)))
        steps.append(step(0.0, "partition", "/".join(sides), lasts))
    elif kind == "cut" and len(others) > 1:
        following = min((nodeid for nodeid in others if nodeid > others[0]), default=min(others))
        steps.append(step(0.0, "cut", others[0], draw.choice((following, others[1])), lasts))
    return steps
