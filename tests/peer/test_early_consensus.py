"""Real daemons use early consensus only while no member runs corosync."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from aisexec.config.timing import EARLY_CONSENSUS_NODES
from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings, encryption
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")

TOKEN, CONSENSUS = 4.0, 4.8
STOCK, VICTIM = 3, 4
ROTATIONS = 40
"""Enough to deliver the offers, and for the complete rotation that early consensus needs after them."""


def rotations(cluster: Cluster) -> int:
    """Return how often node 1 has received the token."""
    line = cluster[1].run(["corosync-cmapctl", "-m", "stats", "-g", "stats.srp.orf_token_rx"])
    return int(line.split()[-1])


def agreement_time(cluster: Cluster, survivors: tuple[int, ...]) -> float:
    """Kill the victim. Return the seconds that node 1 has spent in GATHER, according to its log."""
    for nodeid in (1, 2, VICTIM):
        cluster[nodeid].run(["corosync-cfgtool", "-s"])  # this leaves time for the offers to be delivered
    mark = cluster[1].log.mark()
    cluster[VICTIM].kill()
    cluster.wait_formed(survivors)
    line = cluster[1].log.wait_for(rf"Membership change complete.*left: {VICTIM} .*", 10, mark)[0]
    found = re.search(r"agreement ([\d.]+) s", line)
    assert found, line
    return float(found[1])


@pytest.mark.alone
@pytest.mark.parametrize(
    ("nodes", "keys"), [(EARLY_CONSENSUS_NODES, {}), (4, {"early_token": 2000, "lease": 10000})]
)
def test_consensus_timeout_is_skipped_once_corosync_has_left(
    new_cluster: NewCluster, tmp_path: Path, nodes: int, keys: dict[str, int]
) -> None:
    totem = {"token": round(1000 * TOKEN), "token_coefficient": 0, **keys, **encryption(tmp_path)}
    cluster = new_cluster("aasa".ljust(nodes, "a"), Settings("knet", totem))
    for nodeid in (1, 2, STOCK, VICTIM):
        cluster[nodeid].start()
    cluster.wait_formed((1, 2, STOCK, VICTIM))
    mark = cluster[STOCK].log.mark()
    assert agreement_time(cluster, (1, 2, STOCK)) > 0.95 * CONSENSUS
    assert "wrong type" not in cluster[STOCK].log.text(mark), "no member has sent ALIVE"

    cluster[STOCK].stop()
    cluster[VICTIM].start()
    cluster.wait_formed((1, 2, VICTIM))
    seen = rotations(cluster)
    wait_until(lambda: rotations(cluster) >= seen + ROTATIONS, 10, "the token has passed since the offers")
    assert agreement_time(cluster, (1, 2)) < CONSENSUS / 4
