"""Draws the steps of simulated clients of the key-value store."""

from __future__ import annotations

from aisexec_tools.sim.plans.step import Step, Worker


def draw_work(worker: Worker) -> list[Step]:
    """Draw one burst of random calls that begins with the client."""
    draw, at = worker.random, worker.begin
    count, delay = draw.choice(((12, 0.002), (15, 0.01), (15, 0.05), (12, 0.3)))
    steps = [worker.step("kv.work", count, delay, at=at)]
    if draw.random() < 0.3:
        steps.append(worker.step("kv.lease", draw.choice("abc"), 2, draw.randrange(3), at=at))
    chance = draw.random()
    if chance > 0.5:  # the time varies, so that some series meet the faults and the ended leases
        verb, calls = ("kv.series", 3) if int(chance * 100) % 3 == 0 else ("kv.mixed", 6)
        steps.append(worker.step(verb, calls, at=at + 2 * (chance - 0.5) * count * delay))
    if 0.2 < chance < 0.6:
        steps.append(worker.step("kv.ttl", "d", 2, 4, 2 * delay, at=at))
    if 0.3 < chance < 0.7:  # a paused daemon then reads some writes too late
        steps.append(worker.step("kv.timeout", 0.1, at=at))
    if chance < 0.05:  # a transfer then has several parts
        steps.append(worker.step("kv.put", "large", 50_000, at=at))
    if chance < 0.004:  # so has this request; its key is soon overwritten, which keeps the reads short
        steps.append(worker.step("kv.put", "c", 1_100_000, at=at))
    return steps
