"""Measure a TCP client's longest wait in a rolling restart of a program that loads slowly, and in a move."""

from __future__ import annotations

import tempfile
from pathlib import Path

from tests.bench.counts import Figures
from tests.bench.plan import NODES, Goal
from tests.harness.deployment import Deployment

LOAD_TIME = 10.0
NAME = f"deployment of a program that loads for {LOAD_TIME:g} s"
GOAL = Goal(1.0, at_least=False)


def measure() -> Figures:
    """Return the longest wait during each command."""
    with (
        tempfile.TemporaryDirectory(prefix="aisexec-bench-") as directory,
        Deployment.running(Path(directory), NODES, LOAD_TIME) as site,
    ):
        outcomes = {"rolling": site.deploy("second"), "move": site.service("move")}
    for status, output, answers in outcomes.values():
        assert (status, answers[-1].release) == (0, "second"), output
    return {name: outcome.longest_wait for name, outcome in outcomes.items()}
