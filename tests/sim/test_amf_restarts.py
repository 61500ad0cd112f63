"""Services keep running while their node's daemon restarts, and are re-adopted afterwards."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from aisexec.services.failover.amf.admin.why import why
from aisexec.services.failover.amf.cluster import sync
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.node_reports import NodeReports
from aisexec.services.failover.amf.cluster.readoption import Readoption
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.names import find_entity
from aisexec_guard.core.events import Tick
from aisexec_guard.protocol import Lease
from aisexec_ipc.layouts.amf import HaState, Operation
from aisexec_ipc.status.advice import bring_back, confirm_off
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.configurations import TWO

WEB = """
service web {
    run = /usr/sbin/nginx -g "daemon off;"
    address = 192.0.2.10/24
}
"""
LEASE = 3.2
"""The length of a lease in seconds, with the test cluster's timeouts."""


def make(count=3, conf=WEB, **more):
    cluster = Failover(conf, count, **more).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def restart(cluster, how, *names):
    for name in names:
        cluster.node(name).guard.restart(how)


def assert_undisturbed(cluster, since, seconds=20.0):
    cluster.pass_time(seconds)
    cluster.settle(cluster.nodes)
    seen = [one for one in cluster.history.records[since:] if getattr(one, "event", "") in ("runs", "ended")]
    assert not seen
    assert cluster.running("web") == cluster.running("web", "address") == ["alpha"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["kill", "upgrade"])
@pytest.mark.parametrize("count", [1, 2, 3])
def test_service_survives_a_restart_of_its_daemon(how, count):
    """In a one-node cluster, no other node remembers the service."""
    cluster = make(count)
    since = len(cluster.history.records)
    restart(cluster, how, "alpha")
    assert_undisturbed(cluster, since)
    cluster.node("alpha").guard.kill("web")
    assert cluster.runs("web", "alpha", within=0.5), "it is monitored again"


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["kill", "upgrade"])
def test_service_survives_a_simultaneous_restart_of_all_daemons(how):
    cluster = make()
    since = len(cluster.history.records)
    restart(cluster, how, "alpha", "beta", "gamma")
    assert_undisturbed(cluster, since)


@pytest.mark.tier("all")
@pytest.mark.parametrize("quorum", [QuorumOptions(), None], ids=["quorum", "none"])
def test_service_in_maintenance_survives_a_long_absence_of_daemons(quorum):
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
    assert HaState.ACTIVE in [row.role for row in cluster.rows()], "the service has been re-adopted"
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert_undisturbed(cluster, since)
    cluster.node("alpha").leave()
    assert cluster.runs("web", "beta", within=0.5)


def test_node_is_not_fenced_during_an_announced_restart():
    cluster = make(keys={"amf.fence": text("/sbin/fence --off")})
    since = len(cluster.history.records)
    restart(cluster, "upgrade", "alpha")
    assert_undisturbed(cluster, since)


def test_service_fails_over_if_the_daemon_does_not_return_within_the_lease():
    cluster = make(keys={"amf.fence": text("/sbin/fence --off")})
    node = cluster.node("alpha")
    node.machine.is_restarting = True
    node.leave()
    cluster.pass_time(LEASE - 0.5)
    assert cluster.running("web") == ["alpha"]
    assert cluster.runs("web", "beta", within=3.0)
    node.start()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert cluster.running("web") == ["beta"]


def test_service_survives_a_daemon_restart_on_the_last_of_two_nodes():
    """The restarted node has no quorum, but no other node may take over."""
    quorum = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
    cluster = make(2, quorum=quorum)
    cluster.node("beta").end("lost")
    cluster.pass_time(10)
    since = len(cluster.history.records)
    restart(cluster, "kill", "alpha")
    cluster.pass_time(60)
    cluster.node("beta").start()
    assert_undisturbed(cluster, since)


def test_restart_with_a_changed_amf_conf_restarts_changed_services_and_stops_removed_ones():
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


def test_process_that_died_during_the_daemon_restart_is_restarted():
    cluster = make()
    restart(cluster, "kill", "alpha")
    cluster.pass_time(0.1)
    cluster.node("alpha").guard.kill("web")
    assert cluster.running("web") == []
    assert cluster.runs("web", "alpha", within=2.0)


def test_service_in_maintenance_survives_two_daemon_restarts_in_a_partition():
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
    assert_undisturbed(cluster, since)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("returns", [True, False])
@pytest.mark.parametrize("where", ["cluster", "alpha"])
def test_service_in_maintenance_is_not_started_elsewhere_after_all_tables_are_lost(where, returns):
    """The service's daemon is down, and all other daemons restart."""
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
    hint = f"Waiting for alpha to rejoin. {(bring_back('alpha') | confirm_off('alpha')).text}"
    assert hint in cluster.why("web", "beta")
    if returns:
        cluster.node("alpha").start()
        assert_undisturbed(cluster, since)
    else:
        cluster.node("alpha").power_off()
        assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
        assert cluster.runs("web", "beta", within=10)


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


@pytest.mark.parametrize("in_time", [True, False], ids=["in time", "too late"])
def test_node_keeps_its_services_when_it_merges_with_a_restarted_peer(in_time, monkeypatch):
    """Any table may win a merge. Here the empty table of the restarted alpha does."""
    monkeypatch.setattr(sync, "_precedence", lambda version, digests: min(version.members))
    if not in_time:
        monkeypatch.setattr(Handshake, "is_waiting", False)
    cluster = make(2, BOTH, quorum=replace(TWO, wait_for_all=False))
    assert cluster.runs("db", "beta")
    since = len(cluster.history.records)
    cluster.partition([1], [2])
    cluster.pass_time(2)
    restart(cluster, "kill", "alpha")
    cluster.pass_time(4)  # less than the startup timeout
    cluster.heal()
    table = cluster.engine("alpha").table
    assert cluster.wait(lambda: len(table.present) == 2 and table.may_assign, 10.0)
    reasons = list(why(table, find_entity(table.cluster, "db"), 0))
    assert ("The cluster is starting and is waiting for beta." in reasons) is not in_time
    assert_undisturbed(cluster, since)
    assert cluster.running("db") == ["beta"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("name", ["beta", "gamma"])
def test_services_keep_running_while_a_rejoined_node_stays_unsure(name, monkeypatch):
    cluster = make()
    since, slow = len(cluster.history.records), NAMES.index(name) + 1
    monkeypatch.setattr(NodeReports, "is_unsure", property(lambda one: one._status.nodeid == slow))
    restart(cluster, "kill", name)
    assert_undisturbed(cluster, since)


def test_services_keep_running_when_a_reload_overtakes_the_hellos(monkeypatch):
    cluster = make()
    since, send_hello, late = len(cluster.history.records), Supervisor.send_hello, []
    monkeypatch.setattr(Supervisor, "send_hello", lambda one: late.append(one._status.nodeid))
    restart(cluster, "kill", "gamma")
    assert cluster.wait(lambda: 1 in late and cluster.is_synchronised(cluster.nodes), 5.0)
    monkeypatch.setattr(Supervisor, "send_hello", send_hello)
    cluster.reload(WEB + "service other {\n    run = /bin/other\n}\n")
    assert cluster.wait(lambda: cluster.running("other"), 10.0)
    ended = [one for one in cluster.history.records[since:] if getattr(one, "event", "") == "ended"]
    assert not ended


def test_sa_aware_components_in_maintenance_keep_their_roles_when_the_peer_has_forgotten_them():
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
    assert not [one for one in role_records(cluster, since) if one.incarnation[0] == 2]
    assert roles(cluster) == {"alpha": "standby", "beta": "active"}


def role_records(cluster, since=0):
    """Return the records of role callbacks and of stopped components."""
    records = (one for one in cluster.history.records[since:] if isinstance(one, Notified))
    return [one for one in records if one.event in ("role", "ended")]


def roles(cluster):
    return {
        NAMES[one.incarnation[0] - 1]: one.content[0] for one in role_records(cluster) if one.event == "role"
    }


def test_service_that_stops_while_its_claim_is_in_flight_is_restarted(monkeypatch):
    """The guard stops it after `NodeRunning` is sent and before that is delivered."""
    cluster = make(2, BOTH, quorum=TWO)
    assert cluster.runs("db", "beta")
    claims = []

    def claim(readoption, usual=Readoption.claim):
        if (units := usual(readoption)) is not None:
            claims.append(readoption)
        return units

    monkeypatch.setattr(Readoption, "claim", claim)
    restart(cluster, "kill", "alpha", "beta")
    assert cluster.wait(lambda: claims, 10.0)
    for name in ("alpha", "beta"):
        cluster.node(name).guard.driver.handle([Lease(0.0), Tick()])
    assert cluster.running("db") == cluster.running("web") == []
    assert cluster.wait(lambda: len(cluster.running("web")) == len(cluster.running("db")) == 1, 10.0)


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["kill", "upgrade"])
def test_process_that_died_in_maintenance_is_restarted_by_the_next_daemon(how):
    cluster = make()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.node("alpha").guard.kill("web", "program")
    cluster.pass_time(1)
    restart(cluster, how, "alpha")
    cluster.pass_time(10)
    assert cluster.running("web") == []
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert cluster.runs("web", "alpha", within=5.0)


def test_daemon_stopped_right_after_its_start_stops_its_services_first():
    cluster = make()
    alpha = cluster.node("alpha")
    alpha.end("crash")
    alpha.start()
    alpha.leave(lingering=5.0)
    assert cluster.runs("web", "beta", within=2.0)
    assert alpha.up


@pytest.mark.parametrize("after", [0.0, 0.5])
def test_daemon_stopped_before_it_joins_leaves_services_in_maintenance_running(after):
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
