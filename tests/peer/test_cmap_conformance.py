"""Checks that programs using Debian's libcmap and libsam get the same results as from corosync."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from tests.conftest import NewCluster, need
from tests.harness.cluster import Cluster
from tests.harness.conformance import Run, calls_left_out, in_parallel

pytestmark = pytest.mark.tier("ci")


@pytest.mark.parametrize("library", ["cmap", "sam"])
def test_program_calls_every_function_of_the_header(library: str) -> None:
    need("a")
    assert calls_left_out(f"{library}_conformance", f"{library}.h", f"{library}_", 10) == set()


@pytest.mark.tier("all")
@pytest.mark.parametrize("library", ["cmap", "sam"])
def test_single_node_matches_corosync(library: str, new_cluster: NewCluster, tmp_path: Path) -> None:
    def run(cluster: Cluster) -> list[str]:
        cluster.start()
        return Run(cluster[1], tmp_path / cluster.mix, f"{library}_conformance", "alone").transcript()

    stock, ours = in_parallel(map(new_cluster, "sa"), run)
    assert ours == stock


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("library", ["cmap", "cpg"])
def test_daemon_exit_looks_the_same_to_a_client(library, number, new_cluster, tmp_path):
    transcripts = []
    for mix in "sa":
        cluster = new_cluster(mix)
        cluster.start()
        orphan = Run(cluster[1], tmp_path / mix, f"{library}_conformance", "orphan")
        orphan.wait_line("^waiting$")
        cluster[1].signal(number)
        transcripts.append(orphan.transcript())
    stock, ours = transcripts
    assert ours == stock


def test_supervised_program_waits_for_quorum(new_cluster: NewCluster, tmp_path: Path) -> None:
    """The program is stopped when quorum is lost, and restarted when it returns."""

    def run(cluster: Cluster) -> list[str]:
        cluster.start()
        program = Run(cluster[1], tmp_path / cluster.mix, "sam_conformance", "quorum")
        program.wait_line("^waiting$")
        cluster[2].stop()
        program.wait_line("^waiting again$")
        cluster[2].start()
        return program.transcript()

    stock, ours = in_parallel(map(new_cluster, ("ss", "as")), run)
    assert ours == stock
