"""The profile `leases`: short outages of single nodes, under the timeouts that `aisctl init` writes."""

from __future__ import annotations

import random
from typing import Final

from aisexec_tools.sim.checkers.short_outages import RETURN_TIME
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec_tools.sim.plans.step import Step

TIMEOUTS: Final = {
    "token": 2.5, "consensus": 3.0, "token_retransmit": 0.595, "hold": 0.466, "seqno_unchanged_const": 3.0,
    "early_consensus": 1.0, "early_token": 0.7, "lease": 6.5,
}  # fmt: skip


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
        verb = draw.choice(("partition", "partition", "pause", "snapshot") if nodes[1:] else ("pause",))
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
