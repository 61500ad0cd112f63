"""Random workload for a simulated quorum client."""

from __future__ import annotations

from aisexec_tools.sim.plans.step import Step, Worker


def draw_work(worker: Worker) -> list[Step]:
    """Return random steps that track and query quorum."""
    steps = [worker.step("quorum.track", at=worker.begin)]
    return steps + [worker.step("quorum.ask") for _ in range(worker.random.randint(0, 5))]
