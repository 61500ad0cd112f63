"""A simulated cluster with an AMF-aware service, its roles, and the faults that can interrupt it."""

from __future__ import annotations

from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import NAMES, Failover

PLAIN = "service plain {\n run = /bin/plain\n}\n"
SHOP = "service shop {\n address = 192.0.2.50/24\n run = /bin/member\n amf_aware = yes\n%s\n}\n"
BOTH = SHOP % "" + PLAIN

AWAY = 0.2


def roles(cluster):
    """Return the programs' roles by node. Assert that no two have ever been active, or had the address."""
    found, addresses = {}, set()
    for record in cluster.history.records:
        if not isinstance(record, Notified) or "safApp=shop" not in str(record.content):
            continue
        node = NAMES[record.incarnation[0] - 1]
        if record.event == "role":
            found[node] = record.content[0]
        elif record.event in ("runs", "ended") and record.content[0].startswith("safComp=address"):
            (addresses.add if record.event == "runs" else addresses.discard)(node)
        elif record.event == "ended":
            found.pop(node, None)
        assert list(found.values()).count("active") <= 1
        assert len(addresses) <= 1
    return {role: node for node, role in found.items() if role in ("active", "standby")}


def serving(cluster):
    active = roles(cluster).get("active")
    return active if cluster.running("shop", "address") == [active] else None


def started(text=BOTH, **options):
    cluster = Failover(text, **options).start()
    assert cluster.wait(lambda: cluster.running("shop", "address"), 20)
    cluster.pass_time(0.5)
    assert roles(cluster) == {"active": "alpha", "standby": "beta"}
    return cluster


def kill(cluster, name):
    cluster.node(name).guard.software.kill("shop", "program")


INTERRUPTIONS = {
    "the standby crashes": lambda cluster: kill(cluster, "beta"),
    "the program crashes": lambda cluster: kill(cluster, "alpha"),
    "the daemon crashes": lambda cluster: cluster.node("alpha").end("crash"),
    "the node loses power": lambda cluster: cluster.node("alpha").power_off(),
    "the standby loses power": lambda cluster: cluster.node("beta").power_off(),
    "the spare loses power": lambda cluster: cluster.node("gamma").power_off(),
    "the standby restarts": lambda cluster: cluster.node("beta").restart(AWAY),
    "the standby shuts down": lambda cluster: cluster.node("beta").leave(),
    "all restart": lambda cluster: [node.restart(AWAY) for node in cluster.nodes.values()],
    "the node is cut off": lambda cluster: cluster.partition([1], [2, 3]),
    "the standby is cut off": lambda cluster: cluster.partition([2], [1, 3]),
    "a reload": lambda cluster: cluster.reload(PLAIN.replace("plain", "new") + BOTH, at="beta"),
    "maintenance": lambda cluster: cluster.order(Operation.MAINTENANCE_ON, "beta", at="beta"),
}
