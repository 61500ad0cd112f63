"""The profile `unlisted`: a plan of another profile, in a cluster that has no nodelist."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Final

from aisexec_tools.sim.plans.plan import Plan, Votes

BORROWED: Final = ("mixed", "partitions", "crashes", "lossy", "lck", "amf", "power", "world", "world")


def profile_to_unlist(seed: int) -> str:
    """Return the profile whose faults and workload a seed uses."""
    return random.Random(f"unlisted {seed}").choice(BORROWED)


def without_nodelist(plan: Plan) -> Plan:
    """Remove the nodelist and what needs one: knet, corosync nodes, weights and a quorum device."""
    is_sealed = random.Random(f"sealed {plan.seed}").random() < 0.5
    votes = replace(plan.votes or Votes(), unlisted=1.0, device=0.0, qnetd=0.0)
    return replace(
        plan,
        votes=votes,
        network=replace(plan.network, knet=0.0, sealed=float(is_sealed)),
        steps=tuple(step for step in plan.steps if step.verb not in ("corosync", "unvoted", "votes")),
    )
