"""Makes the nodes of a plan load and copy durable data slowly, and aims faults at those periods."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Final

from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.plans.step import Step

PROFILES: Final = frozenset({"power", "queues", "jobs"})
"""The profiles with durable data. The profile `kv` applies `with_slow_data` by itself."""

SLOW_CHANCE: Final = 0.5
LOST_SOURCE_CHANCE: Final = 0.25
STEP_TIMES: Final = (0.005, 0.02, 0.05, 0.15)
"""The seconds for one step. Loading takes about a dozen steps, and copying up to some hundred."""


def with_slow_data(plan: Plan) -> Plan:
    """Return the plan, in half of the cases with slow nodes that restart and meet further faults."""
    draw, nodes = random.Random(f"slow data {plan.seed}"), [str(nodeid) for nodeid in plan.aisexec_nodes]
    if not nodes or draw.random() >= SLOW_CHANCE or any(step.verb == "slow-data" for step in plan.steps):
        return plan
    step_time = draw.choice(STEP_TIMES)
    steps = [Step(0.0, "slow-data", (node, str(step_time))) for node in nodes if draw.random() < 0.8]
    for _ in range(draw.randint(1, 2)):
        node, at = draw.choice(nodes), draw.uniform(0.2, 0.8) * plan.heal
        back = at + draw.choice((0.01, 0.3, 2.0 * plan.timeouts["token"]))
        steps += [_at(at, draw.choice(("leave", "leave", "crash", "unplug")), node), _at(back, "start", node)]
        if draw.random() < 0.6:
            steps += _fault(draw, plan, nodes, back + step_time * draw.uniform(0.0, 40.0))
    if len(nodes) > 1 and draw.random() < LOST_SOURCE_CHANCE:
        steps += _lost_sources(draw, plan, nodes, step_time)
        plan = replace(plan, heal=max(plan.heal, steps[-1].at))
    timely = [step for step in steps if step.at < plan.heal or step.verb == "start"]
    timely = [step._replace(at=min(step.at, plan.heal)) for step in timely]
    return replace(plan, steps=tuple(sorted((*timely, *plan.steps), key=lambda step: step.at)))


def _lost_sources(draw: random.Random, plan: Plan, nodes: list[str], step_time: float) -> list[Step]:
    """Let a node catch up in a bare majority, whose other members then fail. The operator gives those up."""
    late, *others = draw.sample(nodes, len(nodes))
    sources, away = others[: len(nodes) // 2], others[len(nodes) // 2 :]
    token, left = plan.timeouts["token"], draw.uniform(0.6, 1.0) * plan.heal
    back = plan.heal + token  # after the other faults, which would seldom leave a majority
    failed = back + step_time * draw.uniform(8.0, 25.0)
    steps = [_at(left, "leave", late), _at(back, "start", late), *(_at(back, "leave", node) for node in away)]
    steps += [_at(failed, draw.choice(("unplug", "unplug", "leave", "lose")), node) for node in sources]
    if draw.random() < 0.5:
        steps.append(_at(failed, "unplug", late))
    steps += [_at(failed + 0.1, "start", node) for node in (late, *away)]
    advised = failed + 3.0 * token + 40.0 * step_time
    steps += [_at(advised, "confirm-off", late, node) for node in sources]
    steps.append(_at(advised + token, "go-on", late))
    return steps + [_at(advised + 2.0 * token, "start", node) for node in sources]


def _fault(draw: random.Random, plan: Plan, nodes: list[str], at: float) -> list[Step]:
    node, span = draw.choice(nodes), plan.timeouts["token"] * draw.choice((0.3, 1.5, 3.0))
    others = ",".join(str(nodeid) for nodeid in plan.nodes if str(nodeid) != node)
    if at >= plan.heal:
        return []
    if others and draw.random() < 0.4:
        return [_at(at, "partition", f"{node}/{others}", f"{span:.4f}")]
    return [_at(at, draw.choice(("crash", "unplug")), node), _at(at + span, "start", node)]


def _at(at: float, verb: str, *arguments: str) -> Step:
    return Step(round(at, 4), verb, arguments)
