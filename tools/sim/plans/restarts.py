"""Adds orderly restarts to a plan, in which a daemon hands over what it knows to its successor."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Final

from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.plans.step import Step

PROFILES: Final = frozenset({"world", "lck", "amf", "power", "queues"})
"""The profiles whose checkers depend on the ledger. `kv` and `unlisted` borrow from them."""

_FAULTS: Final = frozenset({"partition", "crash", "unplug", "rewind", "leave", "unvoted", "start"})


def with_restarts(plan: Plan) -> Plan:
    """Restart one daemon or all, around the plan's faults. Half of the plans stay as they are."""
    draw, token = random.Random(f"restarts {plan.seed}"), plan.timeouts["token"]
    faults = [step.at for step in plan.steps if step.verb in _FAULTS and step.at > token] or [plan.heal / 2]
    steps = list(plan.steps)
    for _ in range(draw.choice((0, 0, 0, 1, 2, 4))):
        # Just before the fault, while the next ring forms, and once that has released the absent nodes.
        at = draw.choice(faults) + token * draw.choice((-0.1, draw.uniform(0, 3), draw.uniform(3, 7)))
        away = token * draw.choice((0.0, 0.3, 0.3, 2.0))
        nodes = plan.aisexec_nodes if draw.random() < 0.4 else [draw.choice(plan.aisexec_nodes)]
        if at + away < plan.heal - token:
            steps += (Step(round(at, 4), "restart", (str(node), f"{away:.4f}")) for node in nodes)
    return replace(plan, steps=tuple(sorted(steps, key=lambda step: step.at)))
