"""Upgrades one node of a real cluster to this release."""

from __future__ import annotations

import signal
from typing import cast

from libais import lck
from tests.harness.cluster import Cluster
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, AisexecNode


def upgrade_node(cluster: Cluster, nodeid: int) -> None:
    """Stop a node cleanly, start it with this release, and check that all nodes get locks."""
    cluster[nodeid].signal(signal.SIGTERM)
    cluster[nodeid].wait()
    cast(AisexecNode, cluster[nodeid]).install(None)
    cluster.start()
    for node in cluster.nodes.values():
        with inside(node), lck.Handle(retry_for=TIMEOUT) as locks, locks.exclusive("free", TIMEOUT):
            pass
