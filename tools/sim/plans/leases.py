"""The profile `leases`: a ring that drops a silent node early, with a separate and longer lease.

Every other seed has only short outages of single nodes, which the checker "short outages" judges. The others
are plans of the profiles in BORROWED, which test everything else with these timeouts.
"""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Final

from aisexec.config.types.lease_length import lease_length
from aisexec_tools.sim.checkers.short_outages import RETURN_TIME
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec_tools.sim.plans.step import Step

BORROWED: Final = ("amf", "lck", "world", "amf", "lck")

TIMEOUTS: Final = {
    "token": 2.0, "consensus": 2.4, "token_retransmit": 0.476, "hold": 0.37, "seqno_unchanged_const": 3.0,
    "early_consensus": 1.0, "early_token": 1.0, "lease": 6.5,
}  # fmt: skip


def profile_to_lease(seed: int) -> str | None:
    """Return the profile whose plan this seed uses, or None if it has short outages."""
    return None if seed % 2 else BORROWED[seed // 2 % len(BORROWED)]


def with_separate_lease(plan: Plan) -> Plan:
    """Return the plan with early consensus, and with a lease that is up to twice the one of its timeouts."""
    factor = random.Random(f"leases {plan.seed}").choice((1.0, 1.2, 2.0))
    lease = round(factor * lease_length(plan.timeouts["token"], plan.timeouts["consensus"]), 3)
    return replace(plan, timeouts={**plan.timeouts, "early_consensus": 1.0, "lease": lease})


def draw_short_outages(seed: int, count: int | None = None) -> Plan:
    """Generate a plan with two outages, in which each node has services and holds a lock."""
    draw = random.Random(f"leases {seed}")
    nodes = tuple(range(1, (count or draw.choice((3, 3, 4, 5))) + 1))
    steps = [Step(0.0, "start", (str(nodeid),)) for nodeid in nodes]
    steps.append(Step(0.5, "use", ("1", "11", "amf")))
    for node in map(str, nodes):
        steps += (
            Step(3.0, "use", (node, f"2{node}", "lck")),
            Step(3.0, "lck.open", (node, f"2{node}", f"lock{node}")),
            Step(3.0, "lck.lock", (node, f"2{node}", "exclusive", "3")),
        )
    at, longest = TIMEOUTS["lease"], TIMEOUTS["lease"] - RETURN_TIME
    for _ in range(2):
        at += draw.random()
        lost, seconds = draw.choice(nodes), draw.choice((longest, round(draw.uniform(0.8, longest), 3)))
        verb = draw.choice(("partition", "partition", "pause", "snapshot"))
        others = "/" + ",".join(str(one) for one in nodes if one != lost) if verb == "partition" else ""
        steps.append(Step(round(at, 4), verb, (f"{lost}{others}", str(seconds))))
        at += seconds + RETURN_TIME
    network = NetworkProfile(
        latency=draw.choice((0.0002, 0.002)),
        drift=draw.choice((0.0, 0.001)),
        knet=float(draw.random() < 0.25),
    )
    votes = Votes(wait_for_all=float(draw.random() < 0.3))
    return Plan(seed, nodes, network, dict(TIMEOUTS), votes, heal=round(at, 4), steps=tuple(steps))
