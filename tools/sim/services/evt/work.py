"""The random workload for simulated clients of the event service."""

from __future__ import annotations

from aisexec_tools.sim.plans.step import Step, Worker


def draw_work(worker: Worker) -> list[Step]:
    """Draw one client's steps: it opens a channel, publishes, and may subscribe, clear, unlink or reopen."""
    draw = worker.random
    at = worker.begin
    steps = [worker.step("evt.open", worker.name(), at=at)]
    if draw.random() < 0.7:
        steps.append(worker.step("evt.subscribe", at=draw.choice((at, worker.at()))))
    for _ in range(draw.randint(2, 8)):
        size, count = draw.choice(((20, 10), (300, 3), (5000, 2), (40000, 1)))
        retention = draw.choice(("0", worker.span(0.3, 1, 3)))
        steps.append(worker.step("evt.publish", count, size, retention))
    for verb, chance in (("clear", 0.5), ("unsubscribe", 0.2), ("subscribe", 0.2)):
        if draw.random() < chance:
            steps.append(worker.step(f"evt.{verb}"))
    if draw.random() < 0.2:
        steps.append(worker.step("evt.unlink", worker.name()))
    if draw.random() < 0.3:
        at = worker.at()
        steps += [worker.step("evt.close", at=at)]
        at = worker.at(at)
        steps += [worker.step("evt.open", worker.name(), at=at), worker.step("evt.subscribe", at=at)]
    return steps
