"""What node checks, failback and `with` do while a member has no quorum provider."""

from dataclasses import replace

import pytest

from aisexec.services.failover.amf.health.ignored_rules import ignored_rules
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.configurations import conf, service
from tests.harness.shared.sim.nodes import software

GATE = "node_check gate {\n ping = 192.0.2.254\n every = 200ms\n if_all_fail = stop\n}\n"
CHECKED = "node_checks = gate"
REPLICAS = "agent = ocf:heartbeat:redis", "standby = all"


def started(text):
    cluster = Failover(GATE + text, quorum=None).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def warnings(cluster):
    table = cluster.engine().table
    return "".join(ignored_rules(table, table.cluster.groups))


@pytest.mark.parametrize("with_provider", [(), ("alpha", "beta")])
def test_required_check_moves_and_stops_a_service(with_provider):
    cluster = Failover(GATE + conf(web=CHECKED))
    for name in set(NAMES[:3]) - set(with_provider):
        cluster.node(name).options = replace(cluster.node(name).options, votequorum=False)
    assert cluster.start().runs("web", "alpha")
    for name, hosts in (("alpha", ["beta"]), ("beta", ["gamma"]), ("gamma", [])):
        software(cluster, name).failing_checks.add("gate")
        assert cluster.runs("web", *hosts)
    assert not warnings(cluster)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("tie", ["", "with = base", "after = base", "apart = base"])
def test_check_never_moves_a_primary(tie):
    text = GATE + conf(base=CHECKED) + service("db", *REPLICAS, tie or CHECKED) + conf(web="with = db")
    cluster = Failover(text, quorum=None).start()
    assert cluster.wait(lambda: cluster.running("web") and cluster.running("base"), 20)
    before = cluster.running("web"), cluster.running("base")
    for name in before[1] if tie else before[0]:
        software(cluster, name).failing_checks.add("gate")
    assert not cluster.wait(lambda: cluster.running("web") != before[0], 4)
    assert not tie or cluster.running("base") == before[1]
    ignored = "base" if tie else "db"
    assert f"are ignored for {ignored}, because they could cause" in warnings(cluster)
    assert warnings(cluster) in cluster.why(ignored)


def test_reload_that_puts_a_primary_on_a_service_drops_its_results():
    cluster = started(conf(web=CHECKED))
    cluster.reload(GATE + conf(web=CHECKED) + service("db", *REPLICAS, "with = web"))
    assert not cluster.engine().table.fitness
    cluster.reload(GATE + conf(web=CHECKED))
    software(cluster, "alpha").failing_checks.add("gate")
    assert cluster.runs("web", "beta")


def test_follower_pulls_nothing_but_failback_does_not_abandon_it():
    cluster = started(conf(web="failback = yes", app=f"with = web;{CHECKED}"))
    software(cluster, "alpha").failing_checks.add("gate")
    assert cluster.runs("app")
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 3)
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.runs("app", "beta")
    assert cluster.runs("web", "beta")
    assert cluster.order(Operation.UNLOCK, "alpha") == "OK"
    assert not cluster.wait(lambda: cluster.running("web") != ["beta"], 3)
    software(cluster, "alpha").failing_checks.clear()
    assert cluster.runs("app", "alpha")
