"""A simulated two-node cluster whose service has been moved to beta, and its partition."""

from aisexec.icmap import u8, u32
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import DB, TWO

KEYS = {"quorum.expected_votes": u32(2), "quorum.two_node": u8(1)}
"""The cmap keys that votequorum reads at a reload."""


def on_beta(keys=(), *, own_files=False):
    """With `own_files`, the nodes can use different files."""
    cluster = Failover(DB, 2, {**KEYS, **dict(keys)}, quorum=TWO)
    (cluster.with_own_files() if own_files else cluster).start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.runs("db", "beta")
    cluster.pass_time(1)
    return cluster


def partition(cluster):
    cluster.partition([1], [2])
    for nodeid in cluster.nodes:
        cluster.settle([nodeid])
    cluster.pass_time(1)
