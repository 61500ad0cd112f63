"""Runs two rings that differ only in the kinds of their nodes, for comparison."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings


class Pair(NamedTuple):
    """Two rings of two nodes. In `stock`, node 1 runs corosync and node 2 aisexec. `ours` is the reverse."""

    stock: Cluster
    ours: Cluster


@contextmanager
def two_rings(directory: Path, settings: Settings | None = None) -> Iterator[Pair]:
    """Start both rings and yield them once they have formed."""
    with (
        Cluster("sa", directory / "cluster1", settings) as stock,
        Cluster("as", directory / "cluster2", settings) as ours,
    ):
        for cluster in (stock, ours):
            for node in cluster.nodes.values():
                node.start()
        for cluster in (stock, ours):
            cluster.wait_formed()
        yield Pair(stock, ours)
