"""Random workload for a simulated EVS client."""

from __future__ import annotations

from aisexec_tools.sim.plans.step import Step, Worker

GROUPS = ("x", "y", "x,y")


def draw_work(worker: Worker) -> list[Step]:
    """Return random steps that join groups, multicast and leave."""
    draw = worker.random
    steps = [worker.step("evs.join", draw.choice(GROUPS), at=worker.begin)]
    for _ in range(draw.randint(2, 6)):
        size, count = draw.choice(((20, 20), (300, 10), (1500, 4), (20000, 1)))
        guarantee = draw.choice(("agreed", "safe"))
        if draw.random() < 0.3:
            steps.append(worker.step("evs.tell", draw.choice(GROUPS), guarantee, count, size))
        else:
            steps.append(worker.step("evs.send", guarantee, count, size))
    if draw.random() < 0.3:
        steps.append(worker.step("evs.leave", draw.choice(GROUPS)))
    if draw.random() < 0.3:
        steps.append(worker.step("evs.join", draw.choice(GROUPS)))
    if draw.random() < 0.3:
        steps.append(worker.step("evs.members"))
    return steps
