"""Simulates consecutive seeds of all profiles: python -m tests.release_check.seeds FIRST_SEED CPU_SECONDS

The budget is CPU time, so that a busy machine plays as many seeds as a quiet one.
"""

import itertools
import os
import shlex
import sys

from aisexec_tools.sim.main import spread
from aisexec_tools.sim.options import CPU_TIME_LIMIT
from aisexec_tools.sim.outcome import Job
from aisexec_tools.sim.plans.faults import PROFILES


def jobs_from(first_seed):
    for seed, profile in zip(itertools.count(first_seed), itertools.cycle(PROFILES)):
        yield Job(seed, profile, nodes=None, mutation="")


def simulate(jobs, cpu_seconds, processes):
    """Run jobs until the CPU time is spent, and return true if all have passed."""
    spent = 0.0
    runs = failures = 0
    affordable = itertools.takewhile(lambda _: spent < cpu_seconds, jobs)
    for outcome in spread(affordable, processes, CPU_TIME_LIMIT, chunk=1):
        spent += outcome.seconds
        runs += 1
        if outcome.what:
            failures += 1
            print(f"FAILED: aisexec-sim {shlex.join(outcome.job.command())}\n  {outcome.what}", flush=True)
    print(f"{runs} seeds in {spent:.0f} CPU seconds, {failures} failed")
    return not failures


if __name__ == "__main__":
    first_seed, budget = map(int, sys.argv[1:])
    print(f"The first seed is {first_seed}.", flush=True)
    sys.exit(0 if simulate(jobs_from(first_seed), budget, len(os.sched_getaffinity(0))) else 1)
