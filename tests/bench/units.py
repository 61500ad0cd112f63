"""Measure how a standby moves many systemd units, with aisexec and with Pacemaker."""

from __future__ import annotations

import os
import statistics
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.bench.counts import Figures
from tests.bench.plan import NODES, OURS, PACEMAKER, Goal
from tests.drop_in.many_units import ManyUnits, ManyUnitsOfPacemaker

KINDS = (PACEMAKER, OURS)
COUNTS = (60, 200)
COUNT = max(COUNTS)
ROLLING = "--rolling"
ALONE = "node standby with 1 unit"
ROUND_TRIPS_ALONE = 3
GOAL = Goal(0.5, at_least=False)
OUTAGE_GOAL = Goal(3.0, at_least=False)


def name_of(count: int, *options: str) -> str:
    """Return the name of a run."""
    return " ".join(["node standby", *options, f"with {count} units"])


NAME = name_of(COUNT)
NAMES = (ALONE, *(name_of(count, *options) for count in COUNTS for options in ((), (ROLLING,))))


def measure(kind: str) -> Iterator[tuple[str, Figures]]:
    """Yield the name and the figures of each run. The runs share one cluster."""
    with tempfile.TemporaryDirectory(prefix="aisexec-bench-") as directory:
        if kind == PACEMAKER:
            with ManyUnitsOfPacemaker.running(Path(directory), COUNT, NODES) as cluster:
                yield NAME, _drain(cluster, cluster.alpha, cluster.beta)
            return
        with ManyUnits.running(Path(directory), 1, NODES) as cluster:
            alpha, beta = cluster.alpha, cluster.beta
            for source, target in ((alpha, beta), (beta, alpha)) * ROUND_TRIPS_ALONE:
                yield ALONE, _drain(cluster, source, target)
                cluster.unstandby(source)
            for count in COUNTS:
                cluster.grow(count)
                for source, target, *options in ((alpha, beta, ROLLING), (beta, alpha)):
                    yield name_of(count, *options), _drain(cluster, source, target, *options)
                    cluster.unstandby(source)


def _drain(cluster: ManyUnits, source, target, *options: str) -> Figures:
    """Return the seconds until the last start, the median outage, and how many units SIGTERM has stopped."""
    earlier_stops = len(cluster.signals(source))
    return {
        "seconds": cluster.standby(source, target, *options),
        "outage": statistics.median(cluster.outages(source, target)),
        "clean": cluster.signals(source)[earlier_stops:].count("TERM"),
        "load": os.getloadavg()[0],
    }
