"""Checks that mixed rings report the same votes, quorum and flags as corosync rings.

Each scenario runs on a corosync ring first. One runs by default. AISEXEC_QUORUM_MATRIX=1 runs every feature
on every mix of 2 to 4 nodes (an hour or two), and AISEXEC_QUORUM_MATRIX=WORD the features whose name has
WORD.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from tests.conftest import NewCluster, need
from tests.quorum.mixed import FEATURES, Transcript, mixes, run_scenario

pytestmark = pytest.mark.tier("ci")

MATRIX = os.environ.get("AISEXEC_QUORUM_MATRIX", "")
ALWAYS = [("wait_for_all", "sa")]


def cases() -> Iterator[tuple[str, str]]:
    """Yield the features and mixes to run."""
    if not MATRIX:
        yield from ALWAYS
        return
    for name, feature in FEATURES.items():
        if MATRIX == "1" or MATRIX in name:
            for size in feature.sizes:
                yield from ((name, mix) for mix in mixes(size))


@pytest.fixture(scope="module")
def transcripts() -> dict[tuple[str, int], Transcript]:
    """Cache the transcripts of corosync rings, by feature and number of nodes."""
    return {}


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
@pytest.mark.parametrize(("name", "mix"), list(cases()))
def test_mixed_ring_matches_a_corosync_ring(
    name: str, mix: str, new_cluster: NewCluster, transcripts: dict[tuple[str, int], Transcript]
) -> None:
    need("s")
    feature, size = FEATURES[name], len(mix)
    if (name, size) not in transcripts:
        cluster = new_cluster("s" * size, feature.settings())
        transcripts[name, size] = run_scenario(feature, cluster)
        cluster.close()
    run_scenario(feature, new_cluster(mix, feature.settings()), transcripts[name, size])
