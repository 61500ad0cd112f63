"""Measure how long a standby takes to move many systemd units, with aisexec and with Pacemaker."""

from __future__ import annotations

import tempfile
from pathlib import Path

from tests.bench.counts import Figures
from tests.bench.plan import OURS, PACEMAKER, Goal
from tests.drop_in.many_units import ManyUnits, ManyUnitsOfPacemaker

CLUSTERS = {PACEMAKER: ManyUnitsOfPacemaker, OURS: ManyUnits}
NODES = 2
COUNT = 200
NAME = f"node standby with {COUNT} units"
GOAL = Goal(0.5, at_least=False)


def measure(kind: str) -> Figures:
    """Return the seconds until the last unit has started again, and the number that SIGTERM has stopped."""
    with (
        tempfile.TemporaryDirectory(prefix="aisexec-bench-") as directory,
        CLUSTERS[kind].running(Path(directory), COUNT) as cluster,
    ):
        seconds = cluster.standby(cluster.alpha, cluster.beta)
        return {"seconds": seconds, "clean": cluster.signals(cluster.alpha).count("TERM")}
