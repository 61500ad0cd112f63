"""Random workload for a simulated lock client."""

from __future__ import annotations

from aisexec_tools.sim.plans.step import Step, Worker
from aisexec_tools.sim.services.lck.program import opening_verb


def draw_work(worker: Worker) -> list[Step]:
    """Return random steps that open a resource and repeatedly lock, use and unlock it."""
    draw, at = worker.random, worker.begin
    steps = [worker.step(opening_verb(int(worker.pid)), worker.name(), at=at)]
    for _ in range(draw.randint(2, 6)):
        at = worker.at(at)
        mode = draw.choice(("exclusive", "exclusive", "shared"))
        steps.append(worker.step("lck.lock", mode, worker.span(0.2, 0.5, 2), at=at))
        span = draw.choice((0.01, 0.5, 3, 8)) * worker.times.timeout
        uses = [round(at + span * part / 5, 4) for part in range(1, 6)]
        steps += [worker.step("lck.use", at=use) for use in uses]
        if draw.random() < 0.8:
            steps.append(worker.step("lck.unlock", at=uses[-1]))
            if draw.random() < 0.5:  # exercise the relock fast path
                steps.append(worker.step("lck.lock", mode, worker.span(0.2, 0.5), at=uses[-1]))
                steps += [worker.step("lck.use", at=uses[-1]), worker.step("lck.unlock", at=uses[-1])]
    if draw.random() < 0.3:
        steps.append(worker.step("lck.close"))
    return steps
