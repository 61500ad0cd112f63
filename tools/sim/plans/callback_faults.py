"""Generates callback faults for the clients of any service."""

from __future__ import annotations

import random

from aisexec_tools.sim.plans.step import Step

FAULT_CHANCE = 0.15
"""The probability that a client crashes, hangs or is slow in a callback."""

CALLBACKS = (1, 1, 2, 3, 5, 20)
"""The possible numbers of callbacks until the fault occurs."""


def draw_callback_fault(draw: random.Random, node: str, pid: str, begin: float, timeout: float) -> list[Step]:
    """Draw a callback fault for one client; most get none. `timeout` is the token timeout in seconds."""
    if draw.random() >= FAULT_CHANCE:
        return []
    at = round(begin + timeout * draw.uniform(0.0, 3.0), 4)
    verb, count = draw.choice(("die", "hang", "lag")), str(draw.choice(CALLBACKS))
    seconds = f"{timeout * draw.choice((0.1, 1.0, 5.0)):.4f}"
    arguments = {
        "die": (count,),
        "hang": (count, seconds),
        "lag": (f"{timeout * draw.choice((0.01, 0.2)):.4f}", seconds),
    }[verb]
    return [Step(at, verb, (node, pid, *arguments))]
