"""Checks that a program using Debian's libcpg gets the same results from aisexec as from corosync."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.conftest import NewCluster, need
from tests.harness.cluster import Cluster
from tests.harness.conformance import Run, calls_left_out, in_parallel

PROGRAM = "cpg_conformance"


def test_program_calls_every_function_of_the_header() -> None:
    need("a")
    assert calls_left_out(PROGRAM, "cpg.h", "cpg_", 20) == set()


def test_single_node_matches_corosync(new_cluster: NewCluster, tmp_path: Path) -> None:
    def run(cluster: Cluster) -> list[str]:
        return Run(cluster[1], tmp_path / cluster.mix, PROGRAM, "alone").transcript()

    clusters = [new_cluster(mix) for mix in "sa"]
    for cluster in clusters:
        cluster.start()
    stock, ours = in_parallel(clusters, run)
    assert ours == stock
    with_libais = Run(clusters[1][1], tmp_path / "libais", PROGRAM, "alone", ours=True).transcript()
    assert with_libais == stock


@pytest.mark.tier("ci")
@pytest.mark.parametrize("mix", ["aa", "sa", "as"])
def test_two_nodes_match_corosync(mix: str, new_cluster: NewCluster, tmp_path: Path) -> None:
    def run(cluster: Cluster) -> tuple[list[str], list[str]]:
        cluster.start()
        first = Run(cluster[1], tmp_path / f"{cluster.mix}.first", PROGRAM, "first", "talk")
        first.wait_line("^waiting$")
        second = Run(cluster[2], tmp_path / f"{cluster.mix}.second", PROGRAM, "second", "talk")
        return first.transcript(), second.transcript()

    stock, ours = in_parallel(map(new_cluster, ("ss", mix)), run)
    assert ours == stock
