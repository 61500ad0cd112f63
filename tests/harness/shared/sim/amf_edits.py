"""A simulated cluster for edits of amf.conf, with slow commands and daemon restarts."""

from tests.harness.failover import Failover
from tests.harness.shared.sim.nodes import kernel

DEVICE, UUID = "/dev/sdb", "UUID=0000-0001"


def started(conf, keys=()):
    cluster = Failover(conf, 3, keys)
    for node in cluster.nodes.values():
        node.guard.kernel.mounts.add_alias(UUID, DEVICE)
    cluster.start().pass_time(8)
    return cluster


def order(cluster, operation, entity):
    assert cluster.order(operation, entity) == "OK"
    cluster.pass_time(1)


def slow_down(cluster, command):
    execute = cluster.node("alpha").guard.software._run
    kernel(cluster).programs[command] = lambda process: process.after(5.0, lambda: execute(process))


def restart_daemon(cluster, name):
    cluster.node(name).guard.restart("upgrade")
    cluster.pass_time(20)
