"""Renaming a node moves and restarts nothing."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.services.configuration.distribution.messages import Action
from aisexec.services.configuration.distribution.preview import service_changes
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Admin, Entity, Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import Failover

SERVICES = """
service web {
    mount = /dev/disk /srv
    address = 192.0.2.10/24
    run = x
}
service db {
    agent = ocf:heartbeat:redis
    standby = all
}
"""


def rename(cluster, *names, services=SERVICES):
    """Give all nodes files in which the nodes have these names."""
    problems = Problems()
    listed = [Node(nodeid, f"192.0.2.{nodeid}", name) for nodeid, name in enumerate(names, start=1)]
    renamed = build_cluster(parse(services.encode(), "amf.conf", problems), listed, problems)
    for node in cluster.nodes.values():
        node.options = replace(node.options, amf=renamed)


def reload(cluster):
    node, done = cluster.node("alpha"), []
    node.executive.services[16].request(done.append)
    node.carry_out()
    assert cluster.wait(lambda: done == [CsError.OK], 10.0)


def restart_all(cluster):
    for node in cluster.nodes.values():
        node.guard.restart("upgrade")
        cluster.pass_time(1.5)


def events(cluster, since):
    records = (one for one in cluster.history.records[since:] if isinstance(one, Notified))
    return [(one.incarnation[0], one.event) for one in records if one.event in ("runs", "ended", "demoted")]


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("apply", "names"),
    [
        (reload, ("first", "beta", "third")),
        (reload, ("beta", "alpha", "third")),
        (restart_all, ("first", "second", "third")),
    ],
)
def test_renaming_nodes_moves_and_restarts_nothing(apply, names):
    cluster = Failover(SERVICES).start()
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.LOCK, "web/gamma") == "OK"
    cluster.pass_time(2)
    begin = len(cluster.history.records)
    rename(cluster, *names)
    apply(cluster)
    cluster.pass_time(1)
    assert [node.name for node in cluster.engine().table.cluster.nodes] == [*names]
    restart_all(cluster)  # the guards still know the components by their old names
    assert events(cluster, begin) == []
    locked = [row.label for row in cluster.rows() if (row.entity, row.admin) == (Entity.UNIT, Admin.LOCKED)]
    assert locked == ["third"]
    cluster.node("alpha").guard.kill("web")  # it is still monitored, and can still be moved
    cluster.pass_time(1)
    assert events(cluster, begin) == [(1, "ended"), (1, "runs")]
    assert cluster.order(Operation.SI_SWAP, "web", names[1]) == "OK"
    assert cluster.runs("web", "beta")
    assert cluster.running("web", "mount") == ["beta"]


def test_replicas_restart_if_their_agent_gets_node_names():
    services = SERVICES.replace("redis", "pgsql")
    cluster = Failover(services).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(2)
    old, begin = cluster.engine().table.cluster, len(cluster.history.records)
    rename(cluster, "alpha", "beta", "third", services=services)
    changes = service_changes(old, cluster.node("alpha").options.amf, {})
    assert [(change.service, change.action) for change in changes] == [("db", Action.RESTART)]
    for _ in range(2):  # the second reload changes nothing
        reload(cluster)
        cluster.pass_time(2)
    restarts = sorted(event for event in events(cluster, begin) if event[1] != "demoted")
    assert restarts == [(nodeid, event) for nodeid in (1, 2, 3) for event in ("ended", "runs")]
    assert [service.reason for service in cluster.health().services if service.name == "db"] == [""]
