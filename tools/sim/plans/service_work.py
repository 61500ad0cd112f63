"""Generates the workload of the services other than CPG.

It uses its own random sources, so it does not affect the rest of a plan.

About a third of the general runs include a small workload for one such service. Some plans add queue clients
to another service's workload, or lock clients to AMF's. The profiles `lck` and `amf` also have scripted
scenarios that need several well-timed steps. Some of their plans contain nothing else, because other faults
usually disrupt such scenarios. Only hand-written tests cover a mix of durable and volatile checkpoints.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence

from aisexec_tools.sim.plans.callback_faults import draw_callback_fault
from aisexec_tools.sim.plans.step import NAMES, Step, Times, Worker
from aisexec_tools.sim.services.ckpt.work import (
    draw_durable_checkpoints,
    draw_last_writes,
    draw_same_checkpoints,
)
from aisexec_tools.sim.services.msg.work import draw_durable_queues, draw_jobs, draw_same_queues
from aisexec_tools.sim.services.registry import SERVICES

MIXED_CHANCE = 0.25
"""The probability that a general profile includes a service workload, which makes the run longer."""


MIXED = ("evs", "clm", "ckpt", "evt", "quorum")
"""The services from which a general profile chooses with MIXED_CHANCE."""
LATER_CHANCE = 0.1
LATER = ("msg", "lck")
"""The services from which it otherwise chooses with LATER_CHANCE, using a separate random source."""

OWN_WORK: Mapping[str, Callable[[random.Random, Sequence[int], Times], list[Step]]] = {
    "merges": draw_same_checkpoints,
    "power": draw_durable_checkpoints,
    "queues": draw_durable_queues,
    "jobs": draw_jobs,
    "reunions": draw_same_queues,
}
"""The workload generators of profiles that have their own."""

SECOND_SERVICE_CHANCE = 0.1
"""The probability that a single-service plan also has queue clients, and an AMF plan lock clients."""

SCENARIOS_ONLY_CHANCE = 0.3
"""The probability that a single-service plan consists only of scripted scenarios, if any are drawn."""

WRITERS_MAX = 3
"""The limit of clients in a plan that write just before a power cut."""


def service_work(seed: int, nodes: Sequence[int], times: Times, profile: str) -> list[Step]:
    """Draw the clients of a plan. A service's own profile gets many, other profiles a few of any service."""
    draw = random.Random(f"services {seed}")
    if profile in OWN_WORK:
        steps = OWN_WORK[profile](draw, nodes, times)
        return steps + _callback_faults(draw, steps, times)
    if profile in SERVICES:
        chosen, most = (profile,), 3
    elif draw.random() < MIXED_CHANCE:
        chosen, most = (draw.choice(MIXED),), 1
    elif (later := random.Random(f"later services {seed}")).random() < LATER_CHANCE:
        chosen, most = (later.choice(LATER),), 1
    else:
        return []
    steps = _programs(draw, nodes, times, chosen, most, 5000)
    if profile in SERVICES:
        scenes = SERVICES[profile].draw_scenarios(draw, nodes, times)
        steps += scenes + _callback_faults(draw, scenes, times)
    return steps


def scenarios_only(seed: int, nodes: Sequence[int], times: Times, profile: str) -> list[Step]:
    """Draw the scenarios of a plan without other faults, which would usually disrupt them."""
    draw = random.Random(f"scenes {seed}")
    if profile not in SERVICES or draw.random() >= SCENARIOS_ONLY_CHANCE:
        return []
    return SERVICES[profile].draw_scenarios(draw, nodes, times)


def second_service_work(seed: int, nodes: Sequence[int], times: Times, profile: str) -> list[Step]:
    """Draw clients of a second service for a single-service profile."""
    draw = random.Random(f"company {seed}")
    steps: list[Step] = []
    if (
        profile in (*SERVICES, "merges", "power")
        and profile != "msg"
        and draw.random() < SECOND_SERVICE_CHANCE
    ):
        steps += _programs(draw, nodes, times, ("msg",), 1, 8000)
    if profile == "amf" and draw.random() < SECOND_SERVICE_CHANCE:
        steps += _programs(draw, nodes, times, ("lck",), 2, 8500)
    return steps


def _callback_faults(draw: random.Random, steps: Sequence[Step], times: Times) -> list[Step]:
    """Draw callback faults for the clients that the given steps create."""
    begun = [(step.arguments[0], step.arguments[1], step.at) for step in steps if step.verb == "use"]
    return [
        step for node, pid, at in begun for step in draw_callback_fault(draw, node, pid, at, times.timeout)
    ]


def _programs(
    draw: random.Random, nodes: Sequence[int], times: Times, chosen: Sequence[str], most: int, pid: int
) -> list[Step]:
    """Draw up to `most` clients on each node, with pids above `pid`."""
    steps: list[Step] = []
    alone = draw.choice(nodes) if draw.random() < 0.5 else 0
    """The only node whose clients write, so that a merge must lose nothing; 0 if all write."""
    for node in nodes:
        for _ in range(draw.randint(1, most)):
            pid += 1
            begin = round(draw.uniform(0.05, 0.8) * times.end, 4)
            worker = Worker(draw, str(node), str(pid), times, begin, alone in (0, node))
            service = draw.choice(chosen)
            steps.append(worker.step("use", service, at=begin))
            steps.extend(SERVICES[service].draw_work(worker))
            if draw.random() < 0.2:
                steps.append(worker.step("exit"))
            steps.extend(draw_callback_fault(draw, worker.node, worker.pid, begin, times.timeout))
    return steps


def writers_at_outages(seed: int, nodes: Sequence[int], times: Times, steps: Sequence[Step]) -> list[Step]:
    """Draw writes just before power cuts, which randomly timed writes would hardly ever hit."""
    draw = random.Random(f"outages {seed}")
    cuts = sorted({step.at for step in steps if step.verb == "unplug"})
    chosen = enumerate(draw.sample(cuts, min(len(cuts), WRITERS_MAX)), 6901)
    return [step for pid, cut in chosen for step in draw_last_writes(draw, nodes, times, cut, pid)]


def early_programs(seed: int, steps: Sequence[Step]) -> list[Step]:
    """Draw clients that connect as their node starts and send to queues that other nodes may have."""
    if not any(step.verb == "use" and step.arguments[2] == "msg" for step in steps):
        return []
    draw = random.Random(f"early {seed}")
    found: list[Step] = []
    for pid, start in enumerate((step for step in steps if step.verb == "start"), 9001):
        if draw.random() < 0.5:
            program = start.arguments[0], str(pid)
            found.append(Step(start.at, "use", (*program, "msg")))
            found.append(Step(start.at, "msg.send", (*program, draw.choice(NAMES), "1", "20", "0")))
    return found
