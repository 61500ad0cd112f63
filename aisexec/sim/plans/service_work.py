"""Work for the services besides cpg, from seeds: programs that come, do what they can do, and go.

It is drawn from a source of its own: all else in a plan is as it would be without it.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence

from aisexec.sim.plans.step import NAMES, Step, Times, Worker
from aisexec.sim.plans.troubles import draw_trouble
from aisexec.sim.services.ckpt.work import draw_durable_checkpoints, draw_last_writes, draw_same_checkpoints
from aisexec.sim.services.msg.work import draw_durable_queues, draw_same_queues
from aisexec.sim.services.registry import SERVICES

MIXED_CHANCE = 0.25
"""Of a plan with any faults to have such work too: it is what makes runs longer."""


MIXED = ("evs", "clm", "ckpt", "evt", "quorum")
"""Services of which other profiles have some work ..."""
LATER_CHANCE = 0.1
LATER = ("msg", "lck")
"""... and those that came later: of plans without any, so that all others stay as they were."""

OWN_WORK: Mapping[str, Callable[[random.Random, Sequence[int], Times], list[Step]]] = {
    "merges": draw_same_checkpoints,
    "power": draw_durable_checkpoints,
    "queues": draw_durable_queues,
    "reunions": draw_same_queues,
}
"""By profile."""

COMPANY_CHANCE = 0.1
"""Of a plan for one service to have programs with queues, too; with AMF also of having some with locks."""

ALONE_CHANCE = 0.3
"""Of a plan for one service to have nothing but scenes, if any are drawn."""

WRITERS_MAX = 3
"""Of a plan, that write just when the power goes."""


def service_work(seed: int, nodes: Sequence[int], times: Times, profile: str) -> list[Step]:
    """The programs of a plan. profile: one of SERVICES has much of its work, others a little of any."""
    draw = random.Random(f"services {seed}")
    if profile in OWN_WORK:
        steps = OWN_WORK[profile](draw, nodes, times)
        return steps + _troubles(draw, steps, times)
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
        scenes = SERVICES[profile].draw_scenes(draw, nodes, times)
        steps += scenes + _troubles(draw, scenes, times)
    return steps


def scenes_alone(seed: int, nodes: Sequence[int], times: Times, profile: str) -> list[Step]:
    """All that happens in some plans: among many faults a scene seldom takes its course."""
    draw = random.Random(f"scenes {seed}")
    if profile not in SERVICES or draw.random() >= ALONE_CHANCE:
        return []
    return SERVICES[profile].draw_scenes(draw, nodes, times)


def company(seed: int, nodes: Sequence[int], times: Times, profile: str) -> list[Step]:
    """Programs of a second service, in profiles that are for one."""
    draw = random.Random(f"company {seed}")
    steps: list[Step] = []
    if profile in (*SERVICES, "merges", "power") and profile != "msg" and draw.random() < COMPANY_CHANCE:
        steps += _programs(draw, nodes, times, ("msg",), 1, 8000)
    if profile == "amf" and draw.random() < COMPANY_CHANCE:
        steps += _programs(draw, nodes, times, ("lck",), 2, 8500)
    return steps


def _troubles(draw: random.Random, steps: Sequence[Step], times: Times) -> list[Step]:
    """Of the programs that these steps have."""
    begun = [(step.arguments[0], step.arguments[1], step.at) for step in steps if step.verb == "use"]
    return [step for node, pid, at in begun for step in draw_trouble(draw, node, pid, at, times.timeout)]


def _programs(
    draw: random.Random, nodes: Sequence[int], times: Times, chosen: Sequence[str], most: int, pid: int
) -> list[Step]:
    """On each node up to `most`, with the pids behind `pid`."""
    steps: list[Step] = []
    alone = draw.choice(nodes) if draw.random() < 0.5 else 0
    """Node of the only programs that change anything: nothing of theirs may be lost in a merge."""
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
            steps.extend(draw_trouble(draw, worker.node, worker.pid, begin, times.timeout))
    return steps


def writers_at_outages(seed: int, nodes: Sequence[int], times: Times, steps: Sequence[Step]) -> list[Step]:
    """At times that are drawn, a change is hardly ever under way when the power goes."""
    draw = random.Random(f"outages {seed}")
    cuts = sorted({step.at for step in steps if step.verb == "unplug"})
    chosen = enumerate(draw.sample(cuts, min(len(cuts), WRITERS_MAX)), 6901)
    return [step for pid, cut in chosen for step in draw_last_writes(draw, nodes, times, cut, pid)]


def early_programs(seed: int, steps: Sequence[Step]) -> list[Step]:
    """Some are there before their node has started, and send to queues that others may have."""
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
