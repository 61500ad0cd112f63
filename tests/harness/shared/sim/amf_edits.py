"""What tests/sim/test_amf_edits.py shares with other tests."""

from tests.harness.failover import Failover

DEVICE, UUID = "/dev/sdb", "UUID=0000-0001"


def service(name, *lines):
    return f"service {name} {{\n" + "".join(f" {line}\n" for line in lines if line) + "}\n"


def started(conf, keys=()):
    cluster = Failover(conf, 3, keys)
    for node in cluster.nodes.values():
        node.guard.kernel.mounts.add_alias(UUID, DEVICE)
    cluster.start().pass_time(8)
    return cluster


def order(cluster, operation, entity):
    assert cluster.order(operation, entity) == "OK"
    cluster.pass_time(1)


def kernel(cluster, name="alpha"):
    return cluster.node(name).guard.kernel


def slow_down(cluster, command):
    execute = cluster.node("alpha").guard.software._run
    kernel(cluster).programs[command] = lambda process: process.after(5.0, lambda: execute(process))


def restart_daemon(cluster, name):
    cluster.node(name).guard.restart("upgrade")
    cluster.pass_time(20)
