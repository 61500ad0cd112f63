"""Starts simulated clusters, and cuts the power of their nodes."""

from __future__ import annotations

from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import TWO, WEB


def started(text, **more):
    """Return a cluster with this amf.conf, five seconds after its ring has formed."""
    cluster = Failover(text, **more).start()
    cluster.pass_time(5)
    return cluster


def running(nodes=3, keys=(), **more):
    """Return a cluster in which the service `web` runs on alpha."""
    cluster = Failover(WEB, nodes, keys, **more).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def two(keys, **more):
    return running(2, {**keys, **more}, quorum=TWO)


def three(keys, **more):
    return running(3, {**keys, **more})


def power_off(cluster, *names):
    for name in names:
        cluster.node(name).power_off()


def power_cycle(cluster, *names):
    power_off(cluster, *names)
    cluster.pass_time(10)
    for name in names:
        cluster.node(name).start()
