"""Random workload for a simulated membership client."""

from __future__ import annotations

from aisexec_tools.sim.plans.step import Step, Worker


def draw_work(worker: Worker) -> list[Step]:
    """Return random steps that track the membership and query nodes."""
    draw = worker.random
    steps = [worker.step("clm.track", draw.choice(("changes", "changes", "only")), at=worker.begin)]
    for _ in range(draw.randint(0, 3)):
        steps.append(worker.step("clm.get", draw.randint(1, 9)))
    if draw.random() < 0.5:
        steps.append(worker.step("clm.track", "current"))
    if draw.random() < 0.2:
        steps.append(worker.step("clm.stop"))
    return steps
