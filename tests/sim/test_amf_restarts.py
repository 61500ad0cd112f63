"""What runs goes on while the executive beside it is started anew."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.icmap import text
from aisexec.services.amf.engine import Amf
from aisexec.services.amf.greetings import Greetings
from aisexec.services.amf.names import find
from aisexec.services.amf.returning import Returning
from aisexec.services.amf.takeover import Takeover
from aisexec.services.amf.why import why
from aisexec.services.programs import Clean
from aisexec.services.votequorum.options import QuorumOptions
from aisexec.sim.cluster.history import Heard
from aisexec_ipc.layouts.amf import HaState, Operation
from tests.harness.failover import NAMES, Failover

WEB = """
service web {
    run = /usr/sbin/nginx -g "daemon off;"
    address = 192.0.2.10/24
}
"""
LEASE = 3.2
"""Seconds."""


def make(count=3, conf=WEB, **more):
    cluster = Failover(conf, count, **more).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def restart(cluster, how, *names):
    for name in names:
        cluster.node(name).programs_held.restart(how)


def undisturbed(cluster, since, seconds=20.0):
    cluster.pass_time(seconds)
    cluster.settle(cluster.nodes)
    seen = [one for one in cluster.history.records[since:] if getattr(one, "event", "") in ("runs", "ended")]
    assert not seen
    assert cluster.running("web") == cluster.running("web", "address") == ["alpha"]


@pytest.mark.parametrize("how", ["kill", "upgrade"])
@pytest.mark.parametrize("count", [1, 2, 3])
def test_one_is_restarted(how, count):
    """A single node has nobody who remembers."""
    cluster = make(count)
    since = len(cluster.history.records)
    restart(cluster, how, "alpha")
    undisturbed(cluster, since)
    cluster.node("alpha").programs_held.kill("web")
    assert cluster.runs("web", "alpha", within=0.5), "it is looked after as before"


@pytest.mark.parametrize("how", ["kill", "upgrade"])
def test_all_are_restarted_at_the_same_time(how):
    cluster = make()
    since = len(cluster.history.records)
    restart(cluster, how, "alpha", "beta", "gamma")
    undisturbed(cluster, since)


@pytest.mark.parametrize("quorum", [QuorumOptions(), None], ids=["quorum", "none"])
def test_in_maintenance_it_takes_as_long_as_it_takes(quorum):
    cluster = make(quorum=quorum)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(0.5)
    since = len(cluster.history.records)
    for node in cluster.nodes.values():
        node.leave()
        cluster.pass_time(60)
        node.start()
        cluster.settle(cluster.nodes)
    for node in cluster.nodes.values():
        node.leave()
    cluster.pass_time(60)
    cluster.start()
    cluster.pass_time(10)
    assert HaState.ACTIVE in [row.role for row in cluster.rows()], "as before, and not about to start"
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    undisturbed(cluster, since)
    cluster.node("alpha").leave()
    assert cluster.runs("web", "beta", within=0.5)


def test_a_fence_waits_for_who_returns():
    cluster = make(keys={"amf.fence": text("/sbin/fence --off")})
    since = len(cluster.history.records)
    restart(cluster, "upgrade", "alpha")
    undisturbed(cluster, since)


def test_who_does_not_return_in_time_is_replaced():
    cluster = make(keys={"amf.fence": text("/sbin/fence --off")})
    node = cluster.node("alpha")
    node.machine.returns = True
    node.leave()
    cluster.pass_time(LEASE - 0.5)
    assert cluster.running("web") == ["alpha"]
    assert cluster.runs("web", "beta", within=3.0)
    node.start()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert cluster.running("web") == ["beta"]


def test_of_two_nodes_the_last_one_is_restarted():
    """It has no quorum then, and nobody may take over."""
    quorum = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
    cluster = make(2, quorum=quorum)
    cluster.node("beta").end("lost")
    cluster.pass_time(10)
    since = len(cluster.history.records)
    restart(cluster, "kill", "alpha")
    cluster.pass_time(60)
    cluster.node("beta").start()
    undisturbed(cluster, since)


def test_what_amf_conf_has_in_another_way_is_started_again():
    cluster = make(1, WEB + "service db {\nrun = db\n}\nservice old {\nrun = old\n}\n")
    assert cluster.runs("old", "alpha")
    since = len(cluster.history.records)
    cluster.conf(WEB + "service db {\nrun = db --new\n}\n")
    restart(cluster, "upgrade", "alpha")
    cluster.pass_time(10)
    seen = [one for one in cluster.history.records[since:] if getattr(one, "event", "") in ("runs", "ended")]
    assert sorted((one.content[0].rpartition("=")[2], one.event) for one in seen) == [
        ("db", "ended"),
        ("db", "runs"),
        ("old", "ended"),
    ]


def test_a_program_that_has_died_meanwhile_is_started_again():
    cluster = make()
    restart(cluster, "kill", "alpha")
    cluster.pass_time(0.1)
    cluster.node("alpha").programs_held.kill("web")
    assert cluster.running("web") == []
    assert cluster.runs("web", "alpha", within=2.0)


def test_in_maintenance_a_node_may_be_restarted_twice_while_it_is_alone():
    cluster = make()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    since = len(cluster.history.records)
    cluster.partition([1], [2, 3])
    for _ in range(2):
        cluster.node("alpha").leave()
        cluster.pass_time(20)
        cluster.node("alpha").start()
        cluster.pass_time(20)
    cluster.heal()
    undisturbed(cluster, since)


@pytest.mark.parametrize("returns", [True, False])
@pytest.mark.parametrize("where", ["cluster", "alpha"])
def test_what_runs_in_maintenance_is_not_forgotten(where, returns):
    """Its executive does not run, and all others are started anew."""
    cluster = make()
    assert cluster.order(Operation.MAINTENANCE_ON, where) == "OK"
    cluster.pass_time(1)
    since = len(cluster.history.records)
    cluster.node("alpha").leave()
    cluster.pass_time(5)
    for name in ("beta", "gamma"):
        cluster.node(name).end("crash")
    for name in ("beta", "gamma"):
        cluster.node(name).start()
    cluster.pass_time(20)
    assert cluster.order(Operation.MAINTENANCE_OFF, where, at="beta") == "OK"
    cluster.pass_time(20)
    assert cluster.running("web") == ["alpha"]
    hint = "alpha may still run something. If it is off, say so: aisexec-amf gone alpha"
    assert hint in cluster.why("web", "beta")
    if returns:
        cluster.node("alpha").start()
        undisturbed(cluster, since)
    else:
        cluster.node("alpha").power_off()
        assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
        assert cluster.runs("web", "beta", within=10)


TWO = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
BOTH = WEB + """
service db {
    run = /usr/bin/db
    nodes = beta alpha
}
"""

SHOP = """
safAmfCluster = demo {
    safApp = shop {
        safSi = shop {
            safCsi = server { }
        }
        safSg = shop {
            saAmfSGRedundancyModel = 2n
            saAmfCompInstantiateCmd = /bin/member
            safSu = one {
                saAmfSUHostedByNode = alpha
                safComp = server { }
            }
            safSu = two {
                saAmfSUHostedByNode = beta
                safComp = server { }
            }
        }
    }
}
"""


@pytest.mark.parametrize("greeted", [True, False], ids=["in time", "too late"])
def test_who_meets_a_node_that_remembers_nothing_keeps_what_it_runs(greeted, monkeypatch):
    """Of two whose knowledge is as new that of the lower one counts: alpha's, who was started anew."""
    if not greeted:
        monkeypatch.setattr(Greetings, "waits", False)
    cluster = make(2, BOTH, quorum=replace(TWO, wait_for_all=False))
    assert cluster.runs("db", "beta")
    since = len(cluster.history.records)
    cluster.partition([1], [2])
    cluster.pass_time(2)
    restart(cluster, "kill", "alpha")
    cluster.pass_time(10)
    cluster.heal()
    table = cluster.engine("alpha").table
    assert cluster.wait(lambda: len(table.present) == 2 and table.decides, 10.0)
    reasons = list(why(table, find(table.cluster, "db"), 0))
    assert ("It may run on beta, which has not said yet what does." in reasons) is not greeted
    undisturbed(cluster, since)
    assert cluster.running("db") == ["beta"]


@pytest.mark.parametrize("name", ["beta", "gamma"])
def test_nothing_ends_while_a_node_that_is_back_does_not_say_what_runs_there(name, monkeypatch):
    cluster = make()
    since, slow = len(cluster.history.records), NAMES.index(name) + 1
    monkeypatch.setattr(Amf, "_is_unsure", property(lambda engine: engine.context.nodeid == slow))
    restart(cluster, "kill", name)
    undisturbed(cluster, since)


def test_nothing_ends_when_a_reload_overtakes_the_greetings(monkeypatch):
    cluster = make()
    since, greet, late = len(cluster.history.records), Amf._greet, []
    monkeypatch.setattr(Amf, "_greet", lambda engine: late.append(engine))
    restart(cluster, "kill", "gamma")
    assert cluster.wait(lambda: cluster.engine("alpha") in late and cluster.in_step(cluster.nodes), 5.0)
    monkeypatch.setattr(Amf, "_greet", greet)
    cluster.reload(WEB + "service other {\n    run = /bin/other\n}\n")
    assert cluster.wait(lambda: cluster.running("other"), 10.0)
    ended = [one for one in cluster.history.records[since:] if getattr(one, "event", "") == "ended"]
    assert not ended


def test_who_meets_a_node_that_has_never_heard_of_such_a_message_ends_at_once(monkeypatch):
    """Nodes of version 0.1.0 start what runs here as soon as they have quorum."""
    knows = Returning.knows
    monkeypatch.setattr(Returning, "knows", lambda one, node, **what: node == 1 or knows(one, node, **what))
    monkeypatch.setattr(Takeover, "_partner_is_unknown", False)
    cluster = make(2, BOTH, quorum=replace(TWO, wait_for_all=False))
    assert cluster.runs("db", "beta")
    cluster.partition([1], [2])
    cluster.pass_time(2)
    restart(cluster, "kill", "alpha")
    cluster.pass_time(10)
    cluster.heal()
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)
    assert len(cluster.running("db")) == 1


def test_in_maintenance_programs_that_take_part_go_on_when_all_others_have_forgotten_them():
    cluster = Failover(SHOP, 2, quorum=None).start()
    assert cluster.wait(lambda: roles(cluster) == {"alpha": "active", "beta": "standby"}, 10.0)
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "shop") == "OK"
    assert cluster.wait(lambda: roles(cluster) == {"alpha": "standby", "beta": "active"}, 10.0)
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    since = len(cluster.history.records)
    cluster.partition([1], [2])
    restart(cluster, "kill", "alpha")
    cluster.pass_time(5)
    cluster.heal()
    cluster.pass_time(20)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    cluster.pass_time(5)
    assert not [one for one in heard(cluster, since) if one.life[0] == 2]
    assert roles(cluster) == {"alpha": "standby", "beta": "active"}


def heard(cluster, since=0):
    """What programs that take part are told."""
    records = (one for one in cluster.history.records[since:] if isinstance(one, Heard))
    return [one for one in records if one.event in ("role", "ended")]


def roles(cluster):
    return {NAMES[one.life[0] - 1]: one.content[0] for one in heard(cluster) if one.event == "role"}


def test_what_has_ended_since_it_was_said_to_run_is_started_again(monkeypatch):
    """The guard ends it between the message and its delivery."""
    cluster = make(2, BOTH, quorum=TWO)
    assert cluster.runs("db", "beta")
    said = []

    def claim(returning, usual=Returning.claim):
        if (units := usual(returning)) is not None:
            said.append(returning)
        return units

    monkeypatch.setattr(Returning, "claim", claim)
    restart(cluster, "kill", "alpha", "beta")
    assert cluster.wait(lambda: said, 10.0)
    for name in ("alpha", "beta"):
        node = cluster.node(name)
        node.programs_held._end_all()
        node.program_event(Clean("the lease is over"), node.life)
    assert cluster.running("db") == cluster.running("web") == []
    assert cluster.wait(lambda: len(cluster.running("web")) == len(cluster.running("db")) == 1, 10.0)


@pytest.mark.parametrize("how", ["kill", "upgrade"])
def test_what_has_died_in_maintenance_is_started_again_by_the_next_executive(how):
    cluster = make()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.node("alpha").programs_held.kill("web", "program")
    cluster.pass_time(1)
    restart(cluster, how, "alpha")
    cluster.pass_time(10)
    assert cluster.running("web") == []
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert cluster.runs("web", "alpha", within=5.0)


def test_who_is_told_to_stop_in_its_first_moment_ends_its_services_before_it_goes():
    cluster = make()
    alpha = cluster.node("alpha")
    alpha.end("crash")
    alpha.start()
    alpha.leave(lingering=5.0)
    assert cluster.runs("web", "beta", within=2.0)
    assert alpha.up


@pytest.mark.parametrize("after", [0.0, 0.5])
def test_in_maintenance_an_executive_may_be_stopped_before_it_has_met_the_others(after):
    cluster = make()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    alpha = cluster.node("alpha")
    alpha.end("crash")
    cluster.partition([1], [2, 3])
    alpha.start()
    cluster.pass_time(after)
    alpha.leave()
    cluster.pass_time(20)
    assert not alpha.up
    assert cluster.running("web") == ["alpha"]
