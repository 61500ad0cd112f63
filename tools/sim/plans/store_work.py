"""Generates the profile `kv`: the faults of another profile, with clients of the key-value store.

The store is weakest while calls are under way at a fault, and just after a ring has formed. The clients work
at those times, and further faults are aimed there.

The clusters and faults come from the profiles `world`, `power`, `jobs`, `reunions` and `crashes`.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from aisexec_tools.sim.plans.plan import SERVICE_VERBS, Plan, Votes, parameters
from aisexec_tools.sim.plans.step import Step, Times, Worker
from aisexec_tools.sim.services.kv.work import draw_work

BORROWED: Final = ("world", "power", "jobs", "world", "power", "reunions", "world", "crashes")
"""The profiles whose clusters and faults the seeds use in turn."""

OTHER_WORK: Final = frozenset(
    {"connect", "use", "join", "quit", "exit", "send", "flood", "mix", "pieces", "die", "hang", "lag"}
).union(SERVICE_VERBS)

SHARED_CHANCE: Final = 0.25
"""The probability that a plan with durable checkpoints keeps its clients, which share the store's journal."""

SLOW_CHANCE: Final = 0.3
"""The probability that a plan has a client that reads slowly."""

FIRST_PID: Final = 20_000

MOMENTS_MAX: Final = 14
"""The limit of the times in a plan at which clients work."""

PROBES: Final = (6.0, 13.0)
"""The seconds after healing at which every node is read. All leases run out in between."""


def faults_for_store(seed: int) -> str:
    """Return the profile from which a seed takes its cluster and its faults."""
    return BORROWED[seed % len(BORROWED)]


def with_store_work(plan: Plan) -> Plan:
    """Return the plan with clients of the key-value store in place of its own."""
    draw, token = random.Random(f"store {plan.seed}"), plan.timeouts["token"]
    is_shared = "ckpt.durable" in plan.keys and draw.random() < SHARED_CHANCE
    steps = [step for step in plan.steps if step.verb not in OTHER_WORK]
    moments = sorted({at for at in _moments(steps, token + plan.timeouts["consensus"]) if at < plan.heal})
    moments = sorted(draw.sample(moments, min(len(moments), MOMENTS_MAX)))
    pid = FIRST_PID
    for moment in (0.6, *moments):
        pid += 1
        for node in map(str, plan.aisexec_nodes):
            if draw.random() < 2.5 / len(plan.aisexec_nodes):
                begin = round(max(0.0, moment + draw.choice((-0.3, -0.02, -0.02, 0.001))), 4)
                worker = Worker(draw, node, str(pid), Times(plan.heal, token), begin, True)
                steps += [*_arrive(worker, watches=draw.random() < 0.4), *draw_work(worker)]
        if draw.random() < 0.3:  # the members of a ring that breaks then deliver different calls
            steps.append(Step(round(max(0.0, moment - 0.02), 4), "loss", ("0.3", "0.04")))
        if draw.random() < 0.25:
            steps += _second_fault(draw, plan, moment)
    for after in PROBES:
        pid += 1
        for node in map(str, plan.aisexec_nodes):
            worker = Worker(draw, node, str(pid), Times(plan.heal, token), round(plan.heal + after, 4), True)
            steps += [*_arrive(worker, watches=False), worker.step("kv.put", "z", 0, at=worker.begin)]
    if draw.random() < SLOW_CHANCE:
        node, begin = str(draw.choice(plan.aisexec_nodes)), max(0.6, draw.choice((0.6, *moments)) - 0.3)
        steps += _slow_reader(Worker(draw, node, str(pid + 1), Times(plan.heal, token), begin, True))
    if is_shared:
        steps += [step for step in plan.steps if step.verb in OTHER_WORK]
    keys = {key: value for key, value in plan.keys.items() if is_shared or not key.endswith(".durable")}
    votes = plan.votes if plan.votes is not None and plan.votes.provider else Votes()
    return replace(plan, keys=keys, votes=votes, steps=tuple(sorted(steps, key=lambda step: step.at)))


def _moments(faults: Sequence[Step], new_ring: float) -> Iterator[float]:
    """Yield the times at which faults begin and end, and at which the resulting rings form."""
    for step in faults:
        yield round(step.at + (0.1 if step.verb == "start" else 0.0), 2)
        if step.verb != "start":
            yield round(step.at + new_ring, 2)
        if parameters(step.verb)[-1:] == ("SECONDS",):
            yield round(step.at + float(step.arguments[-1]) + 0.1, 2)


def _arrive(worker: Worker, *, watches: bool) -> list[Step]:
    verbs = ("kv.watch", "kv.read") if watches else ("kv.read",)
    return [worker.step("use", "kv", at=worker.begin), *(worker.step(one, at=worker.begin) for one in verbs)]


def _slow_reader(worker: Worker) -> list[Step]:
    """Let a client ask for more than the daemon encodes ahead, and keep calling while it reads that."""
    later, delay = worker.begin + 0.1, worker.random.choice((0.01, 0.1, 0.4))
    return [
        *_arrive(worker, watches=True),
        worker.step("kv.put", "large", 50_000, at=worker.begin),
        worker.step("lag", delay, 20, at=later),
        worker.step("kv.burst", "large", 90, at=later),
        worker.step("kv.work", 12, 0.3, at=later),
    ]


def _second_fault(draw: random.Random, plan: Plan, moment: float) -> list[Step]:
    node, token = str(draw.choice(plan.nodes)), plan.timeouts["token"]
    at, span = round(moment + draw.uniform(0.0, 0.25), 4), token * draw.choice((0.3, 1.5, 3.0))
    verb = draw.choice(("crash", "unplug", "pause", "stall", "unvoted"))
    if at + span >= plan.heal:
        return []
    if verb in ("crash", "unplug"):
        return [Step(at, verb, (node,)), Step(round(at + span, 4), "start", (node,))]
    return [Step(at, verb, (node, f"{span:.4f}"))]
