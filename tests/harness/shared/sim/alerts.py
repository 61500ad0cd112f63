"""A simulated cluster with alerts, and queries for the alerts that it has sent."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.notifier import BEGINS
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.configurations import WEB_WITH

ALERT = "alert = /bin/page\n"
PAGER = "alert a {\n run = /bin/page\n events = service_failed\n}\n"


def started(conf=ALERT + WEB_WITH % "", nodes=3, keys=(), **more):
    cluster = Failover(conf, nodes, keys, **more).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(3)
    return cluster


def records(cluster, component, event=BEGINS):
    found = (one for one in cluster.history.records if isinstance(one, Notified) and one.event == event)
    return [one for one in found if one.content[0] == component]


def sent(cluster, name="alert-1"):
    """Return the sender, the kind and the node of each alert that has begun."""
    found = records(cluster, f"alert={name}")
    return [(NAMES[one.incarnation[0] - 1], one.content[2], one.content[4]) for one in found]
