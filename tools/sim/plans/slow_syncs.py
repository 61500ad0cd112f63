"""The profile `syncs`: plans of other profiles, in which rings end before their early term is opened."""

from __future__ import annotations

from random import Random
from typing import Final

from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.plans.step import Step

PROFILES: Final = ("world", "world", "amf", "lck")

NEW_RING_VERBS: Final = ("start", "restart", "leave", "stop", "crash", "unplug", "pause", "cut", "partition")

SHARE: Final = 0.5
"""The share of those steps after which a synchronisation is slow."""

TOKENS: Final = (0.5, 8.0)
"""The shortest and the longest delay, in token timeouts. The longest outlasts a lease."""


def profile_to_slow_down(seed: int) -> str:
    return PROFILES[seed % len(PROFILES)]


def with_slow_syncs(plan: Plan) -> Plan:
    """Return the plan with slow synchronisations, which are drawn from a random source of their own."""
    draw = Random(f"slow syncs {plan.seed}")
    token = plan.timeouts["token"]
    steps = list(plan.steps)
    for step in plan.steps:
        if step.verb in NEW_RING_VERBS and token < step.at < plan.heal and draw.random() < SHARE:
            seconds = round(draw.uniform(*TOKENS) * token, 3)
            node, service = draw.choice(plan.aisexec_nodes), draw.choice(("durable", "evt", "evt"))
            steps.append(Step(step.at, "slow-sync", (str(node), service, str(seconds))))
    return plan.with_steps(sorted(steps, key=lambda step: step.at))
