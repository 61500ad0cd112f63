"""Restarts and reloads the nodes of a simulated cluster whose amf.conf files may differ."""

from __future__ import annotations

from dataclasses import replace

from aisexec.services.configuration.reload import RELOAD_ERROR, Reload
from tests.harness.failover import Failover
from tests.harness.shared.sim import distribution
from tests.harness.shared.sim.configurations import DB
from tests.harness.shared.sim.records import starts_and_stops

PG = DB.replace("service db", "service pg")
OTHER = DB.replace("bin", "sbin")


def make(count=3, conf=DB, *, authenticated=True, **more):
    """Return a cluster whose nodes have not been started."""
    cluster = Failover(conf, count, **more)
    for node in cluster.nodes.values():
        node.options = replace(node.options, authenticated=authenticated)
    return cluster


def started(count=3, conf=DB, **more):
    return distribution.started(make(count, conf, **more))


def reload(cluster, at="alpha"):
    """Request a reload, and return its result and the message that corosync-cfgtool would print."""
    node, answers = cluster.node(at), []
    node.executive.services[Reload.id].request(answers.append)
    node.carry_out()
    assert cluster.wait(lambda: answers, 10.0)
    return answers[0], node.executive.map.text(RELOAD_ERROR)


def restart(cluster, *names):
    """Restart daemons while their guards keep the services."""
    for name in names:
        cluster.node(name).guard.restart("upgrade")
    cluster.pass_time(3)
    cluster.settle([one.nodeid for one in cluster.nodes.values() if one.up])


def stop(cluster, *names):
    for name in names:
        cluster.node(name).leave()
    assert cluster.wait(lambda: not any(cluster.node(name).up for name in names), 30.0)
    cluster.pass_time(3)


def start(cluster, *names):
    for name in names:
        cluster.node(name).start()
    cluster.settle([one.nodeid for one in cluster.nodes.values() if one.up])
    cluster.pass_time(3)


def is_undisturbed(cluster):
    return starts_and_stops(cluster.history, "db", "pg") == [("runs", "db")]


RENAMED = [("runs", "db"), ("ended", "db"), ("runs", "pg")]
