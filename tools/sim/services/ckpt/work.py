"""Generates random workloads for checkpoint clients."""

from __future__ import annotations

import random
from collections.abc import Sequence

from aisexec.services.data.ckpt.limits import CKPT_BATCH_SECTIONS_MIN
from aisexec_tools.sim.plans.step import Step, Times, Worker

SECTIONS = ("a", "b", "c")
FURTHER_KEYS = [f"k{number}" for number in range(CKPT_BATCH_SECTIONS_MIN - 2)]
"""With these, a dictionary's request for two sections is large enough to be one operation."""

CALLS = ("overwrite", "write", "read", "create", "delete", "expire", "reopen", "unlink", "retain")
WEIGHTS = (6, 4, 3, 3, 1, 1, 2, 1, 1)


def draw_work(worker: Worker) -> list[Step]:
    """Return the steps of a client that opens a checkpoint, uses it, and sometimes reopens it."""
    draw = worker.random

    def opened(at: float) -> Step:
        return worker.step("ckpt.open", worker.name(), worker.span(0, 0.3, 1, 2), at=at)

    steps = [opened(worker.begin)]
    if not worker.changes:
        return steps + [worker.step("ckpt.read", draw.choice(SECTIONS)) for _ in range(draw.randint(1, 5))]
    steps.append(worker.step("ckpt.create", draw.choice(SECTIONS), 40, "end", at=worker.begin))
    for _ in range(draw.randint(3, 12)):
        section = draw.choice(SECTIONS)
        size, count = draw.choice(((20, 10), (20, 3), (300, 5), (5000, 2), (40000, 1)))
        match draw.choices(CALLS, WEIGHTS)[0]:
            case "create":
                name = draw.choice((section, section, "-"))
                incarnation = draw.choice(("end", "end", worker.span(0.3, 1, 2)))
                steps.append(worker.step("ckpt.create", name, size, incarnation))
            case "write":
                steps.append(worker.step("ckpt.write", section, draw.choice((0, 10, 50)), count, size))
            case "overwrite":
                steps.append(worker.step("ckpt.overwrite", section, count, size))
            case "expire":
                steps.append(worker.step("ckpt.expire", section, draw.choice(("end", worker.span(0.3, 1)))))
            case "retain":
                steps.append(worker.step("ckpt.retain", worker.span(0, 0.3, 1, 2)))
            case "unlink":
                steps.append(worker.step("ckpt.unlink", worker.name()))
            case "reopen":
                at = worker.at()
                steps += [worker.step("ckpt.close", at=at), opened(worker.at(at))]
            case verb:
                steps.append(worker.step(f"ckpt.{verb}", section))
    return steps


def draw_same_checkpoints(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """Return the steps of one client per node. They share checkpoints and keep writing during partitions."""
    steps: list[Step] = []
    for pid, node in enumerate(nodes, 5001):
        worker = Worker(draw, str(node), str(pid), times, round(draw.uniform(0.02, 0.1) * times.end, 4), True)
        steps.append(worker.step("use", "ckpt", at=worker.begin))
        steps.append(worker.step("ckpt.open", draw.choice(("one", "one", "two")), "end", at=worker.begin))
        steps += [worker.step("ckpt.create", section, 20, "end", at=worker.begin) for section in SECTIONS]
        for _ in range(draw.randint(5, 25)):
            steps.append(worker.step("ckpt.overwrite", draw.choice(SECTIONS), draw.choice((1, 1, 5)), 20))
        if draw.random() < 0.3:
            at = worker.at()
            steps.append(worker.step("ckpt.unlink", "one", at=at))
            if draw.random() < 0.7:
                steps += [worker.step("ckpt.close", at=at), worker.step("ckpt.open", "one", "end", at=at)]
                steps += [worker.step("ckpt.create", section, 20, "end", at=at) for section in SECTIONS]
    steps += _draw_long_calls(random.Random(repr(steps[-1:])), nodes, times, 5501)
    return steps + _draw_dictionary(random.Random(repr(steps[-1:])), nodes, times, 5601)


def draw_durable_checkpoints(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """Return the steps of clients that start at random times, and write and read durable checkpoints."""
    steps: list[Step] = []
    for pid in range(6001, 6001 + 3 * len(nodes)):
        begin = round(draw.uniform(0.02, 0.95) * times.end, 4)
        worker = Worker(draw, str(draw.choice(nodes)), str(pid), times, begin, True)
        steps.append(worker.step("use", "ckpt", at=begin))
        steps.append(worker.step("ckpt.open", draw.choice(("one", "one", "two")), "end", at=begin))
        steps += [worker.step("ckpt.create", section, 20, "end", at=begin) for section in SECTIONS]
        for _ in range(draw.randint(3, 12)):
            verb, size = draw.choice(("overwrite", "overwrite", "write", "read")), draw.choice((20, 20, 3000))
            section, count = draw.choice(SECTIONS), draw.choice((1, 1, 5))
            match verb:
                case "overwrite":
                    steps.append(worker.step("ckpt.overwrite", section, count, size))
                case "write":
                    steps.append(worker.step("ckpt.write", section, draw.choice((0, 10)), count, size))
                case _:
                    steps.append(worker.step("ckpt.read", section))
    steps += _draw_followers(random.Random(repr(steps[:1])), nodes, times)
    steps += _draw_long_calls(random.Random(repr(steps[-1:])), nodes, times, 6801)
    return steps + _draw_dictionary(random.Random(repr(steps[-1:])), nodes, times, 6851)


def _draw_dictionary(draw: random.Random, nodes: Sequence[int], times: Times, first_pid: int) -> list[Step]:
    """Return the steps of two clients that use the requests of a dictionary on one checkpoint."""
    steps: list[Step] = []
    for pid in first_pid, first_pid + 1:
        begin = round(draw.uniform(0.02, 0.6) * times.end, 4)
        worker = Worker(draw, str(draw.choice(nodes)), str(pid), times, begin, True)
        steps.append(worker.step("use", "ckpt", at=begin))
        steps.append(worker.step("ckpt.open", "dictionary", "end", at=begin))
        steps.append(worker.step("ckpt.identify", at=begin))
        for _ in range(draw.randint(2, 5)):
            at = worker.at()
            keys = draw.sample(SECTIONS, draw.choice((1, 1, 2, 3)))
            sections = ",".join(keys if len(keys) == 1 else [*keys, *FURTHER_KEYS])
            if draw.random() < 0.6:
                steps.append(worker.step("ckpt.store", sections, draw.choice((1, 3)), 20, at=at))
            else:
                steps.append(worker.step("ckpt.clear", sections, at=at))
            steps.append(worker.step("ckpt.first", at=at))
    return steps


def _draw_long_calls(draw: random.Random, nodes: Sequence[int], times: Times, first_pid: int) -> list[Step]:
    """Return the steps of two clients that write and read one section in pieces at the same moments."""
    begin = round(draw.uniform(0.02, 0.6) * times.end, 4)
    pids = first_pid, first_pid + 1
    workers = [Worker(draw, str(draw.choice(nodes)), str(pid), times, begin, True) for pid in pids]
    moments = sorted(workers[0].at() for _ in range(3))
    steps: list[Step] = []
    for worker in workers:
        steps.append(worker.step("use", "ckpt", at=begin))
        steps.append(worker.step("ckpt.open", "one", "end", at=begin))
        steps.append(worker.step("ckpt.create", "long", 20, "end", at=begin))
        for at in moments:
            if draw.random() < 0.6:
                steps.append(worker.step("ckpt.upload", 2, draw.choice((1500, 4000)), at=at))
            steps.append(worker.step("ckpt.download", 2, at=at))
        if draw.random() < 0.5:
            steps.append(worker.step("exit", at=round(moments[-1] + draw.uniform(0, 0.01), 4)))
    return steps


def _draw_followers(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """Return the steps of standbys. A change of their own stands for the message that makes them active."""
    steps: list[Step] = []
    for pid, node in enumerate(nodes, 6501):
        begin = round(draw.uniform(0.02, 0.6) * times.end, 4)
        worker = Worker(draw, str(node), str(pid), times, begin, True)
        steps.append(worker.step("use", "ckpt", at=begin))
        steps.append(worker.step("ckpt.open", "one", "end", at=begin))
        steps.append(worker.step("ckpt.changes", 0, at=begin))
        for _ in range(draw.randint(2, 6)):
            at = worker.at()
            if draw.random() < 0.6:
                steps.append(worker.step("ckpt.create", "active", 20, "end", at=at))
            steps.append(worker.step("ckpt.changes", draw.choice((0, 0, 0.05)), at=at))
    return steps


def draw_last_writes(
    draw: random.Random, nodes: Sequence[int], times: Times, cut: float, pid: int
) -> list[Step]:
    """Return the steps of a client that writes just before the power cut at `cut`, to interrupt commits."""
    begin = round(max(0.0, cut - draw.uniform(0.1, 0.3)), 4)
    worker = Worker(draw, str(draw.choice(nodes)), str(pid), times, begin, True)
    section, last = draw.choice(SECTIONS), round(max(begin, cut - draw.uniform(0.0, 0.03)), 4)
    return [
        worker.step("use", "ckpt", at=begin),
        worker.step("ckpt.open", "one", "end", at=begin),
        worker.step("ckpt.create", section, 20, "end", at=begin),
        worker.step("ckpt.overwrite", section, 6, draw.choice((20, 3000)), at=last),
    ]
