"""Tests rings in which one node does not receive from another."""

from __future__ import annotations

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings

pytestmark = pytest.mark.tier("ci")

TOTEM: dict[str, object] = {"token": 400, "consensus": 500}

LOG_TIMEOUT = 60
"""The timeout for the log to name the fault, in seconds. With these settings it takes about ten."""

MERGE_TIMEOUT = 60
"""The timeout for the ring to merge after the fault, in seconds. It covers the longest back-off."""


def test_one_way_link_is_logged_and_the_ring_stays_stable(new_cluster: NewCluster) -> None:
    """This is a regression test for corosync#750."""
    cluster = new_cluster("aaa", Settings("udpu", TOTEM))
    cluster.start()
    cluster.faults[1].blocked_sources = {3}
    cluster.faults[1].apply()
    for nodeid in (1, 2):
        cluster[nodeid].log.wait_for("node 3 cannot reach node 1", LOG_TIMEOUT)
    assert cluster.wait_formed([1, 2]).members == (1, 2)
    assert cluster.wait_formed([3]).members == (3,)
    cluster.heal()
    cluster.wait_formed(timeout=MERGE_TIMEOUT)
    cluster[2].log.wait_for("All nodes can reach each other again: 1 2 3", LOG_TIMEOUT)


@pytest.mark.tier("all")
def test_stock_nodes_are_not_kept_from_merging(new_cluster: NewCluster) -> None:
    """corosync nodes keep disturbing the ring during the fault. All nodes merge once the link works."""
    cluster = new_cluster("sas", Settings("udpu", TOTEM))
    cluster.start()
    cluster.faults[1].blocked_sources = {3}
    cluster.faults[1].apply()
    since = cluster[2].log.mark()
    for _ in range(6):
        since += cluster[2].log.wait_for("A new membership", LOG_TIMEOUT, since).end()
    cluster.heal()
    cluster.wait_formed(timeout=MERGE_TIMEOUT)
