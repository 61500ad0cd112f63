"""The profile `snapshots`: a plan of the profile `amf`, in which whole machines are paused as well."""

from __future__ import annotations

import random
from dataclasses import replace

from aisexec.config.types.lease_length import STOPPING, lease_length
from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.plans.step import Step


def with_snapshot(plan: Plan) -> Plan:
    """Add a pause of all or some machines after the plan's own faults have begun, and delay the healing."""
    draw = random.Random(f"snapshots {plan.seed}")
    lease = lease_length(plan.timeouts["token"], plan.timeouts["consensus"])
    count = draw.choice((len(plan.nodes), draw.randint(1, len(plan.nodes))))
    nodes = ",".join(map(str, sorted(draw.sample(plan.nodes, count))))
    at, seconds = draw.uniform(0.5, 1.0) * plan.heal, draw.choice((0.9, 1.1, 2.0)) * lease + STOPPING
    heal = round(max(plan.heal, at + seconds + draw.uniform(0.1, lease)), 4)
    snapshot = Step(round(at, 4), "snapshot", (nodes, f"{seconds:.4f}"))
    starts = (Step(heal, "start", (str(nodeid),)) for nodeid in plan.nodes)
    steps = sorted((*plan.steps, snapshot, *starts), key=lambda step: step.at)
    return replace(plan, heal=heal, steps=tuple(steps))
