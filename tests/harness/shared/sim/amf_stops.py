"""A simulated cluster whose three services have different stop timeouts."""

from __future__ import annotations

from aisexec.icmap import text
from tests.harness.failover import NAMES, Failover

SERVICES = """
service web {
    run = /usr/sbin/nginx
}
service db {
    agent = ocf:sim:Database
    stop = 3s
}
service vm {
    agent = ocf:sim:VirtualDomain
    stop = 15s
}
"""
WATCHDOG = {"amf.self_fence": text("yes"), "resources.watchdog_device": text("/dev/watchdog")}


def where(cluster, service):
    step = {"web": "program", "db": "Database", "vm": "VirtualDomain"}[service]
    component = f"safComp={step},safSu={{}},safSg={service},safApp={service}"
    return [name for name in NAMES[: cluster.count] if cluster.node(name).guard.runs(component.format(name))]


def started(keys=(), nodes=3, without_watchdog="", **more):
    cluster = Failover(SERVICES, nodes, keys, **more)
    if without_watchdog:
        cluster.node(without_watchdog).has_watchdog = False
    cluster.start()
    assert cluster.wait(lambda: where(cluster, "vm") == where(cluster, "db") == ["alpha"], 20)
    cluster.pass_time(1)
    return cluster
