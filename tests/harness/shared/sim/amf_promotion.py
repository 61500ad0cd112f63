"""A simulated service with a primary and replicas, and its promotions and promotion scores."""

from __future__ import annotations

from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.history import Called, Notified
from tests.harness.failover import NAMES

DB = """
service db {
    address = 192.0.2.10/24
    agent = ocf:heartbeat:pgsql
    standby = all
}
"""


def events(cluster, begin=0):
    """Return the starts, stops, promotions and demotions since history record number `begin`."""
    found = []
    for one in cluster.history.records[begin:]:
        if isinstance(one, Notified) and one.event in ("runs", "ended", "promoted", "demoted"):
            name = one.content[0].partition(",")[0].removeprefix("safComp=")
            found.append(f"{NAMES[one.incarnation[0] - 1]} {name} {one.event}")
    return found


def promoted(cluster):
    found = {}
    for one in cluster.history.records:
        if isinstance(one, Notified) and one.event in ("promoted", "demoted"):
            found[NAMES[one.incarnation[0] - 1]] = one.event == "promoted"
    return [name for name, now in found.items() if now]


def scores(cluster):
    """Return the latest promotion score of each node."""
    return {
        NAMES[one.incarnation[0] - 1]: one.about[0]
        for one in cluster.history.records
        if isinstance(one, Called) and one.request == "amf.score"
    }


def set_score(cluster, node, score):
    name, value, layout = b"master-db.pgsql", score.encode(), amf.AMF_ATTRIBUTE_REQUEST
    size = layout.size + len(name) + len(value)
    head = amf.AmfRequest.ATTRIBUTE, size, amf.AttributeOperation.WRITE, amf.Scope.NODE, len(name), len(value)
    cluster.ask(layout.pack(layout.cls(*head, pack_name(b""))) + name + value, node)


def primary_of(cluster):
    """Start the cluster, and return its primary once the other replicas are current."""
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "address"), 20)
    cluster.pass_time(1)
    (primary,) = promoted(cluster)
    return primary
