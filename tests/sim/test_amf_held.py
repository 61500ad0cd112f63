"""A node looks after the services that it holds, with or without quorum, and hands them over one by one."""

from __future__ import annotations

import pytest

from aisexec.config.types.cluster import DEFAULT_TIMES
from aisexec.services.ledger.engine import Ledger
from aisexec_guard.core.processes import STUCK_TIMEOUT
from aisexec_guard.protocol import HANDOVER_TIMEOUT
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.notifier import BEGINS
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import TWO
from tests.harness.shared.sim.fencing import LENIENT_FENCE, without_quorum
from tests.harness.shared.sim.records import step_events

WEB = "service web {\n run = /usr/sbin/nginx\n check = /bin/check\n every = 1s\n address = 192.0.2.10/24\n}\n"
SLOW = "service slow {\n run = /bin/slow\n stop = 40s\n}\n"
DB = "service db {\n agent = ocf:heartbeat:pgsql\n standby = all\n}\n"


def pair(conf=WEB, keys=LENIENT_FENCE):
    cluster = Failover(conf, 2, keys, quorum=TWO).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(3)
    return cluster


def test_survivor_without_quorum_restarts_a_service_that_crashes():
    cluster = without_quorum(pair())
    since = len(cluster.history.records)
    cluster.node("alpha").guard.kill("web", "program")
    assert cluster.runs("web", "alpha", within=0.5)
    cluster.node("beta").start()
    cluster.pass_time(10)
    assert cluster.running("web") == cluster.running("web", "address") == ["alpha"]
    assert step_events(cluster, since, "runs").count(("runs", "web", "program", 1)) == 1


def test_survivor_without_quorum_checks_its_services():
    cluster = without_quorum(pair())
    since = len(cluster.history.records)
    cluster.node("alpha").guard.inject("ill", "web", 1.5)
    cluster.pass_time(10)
    assert ("runs", "web", "program", 1) in step_events(cluster, since, "runs")
    assert cluster.running("web") == ["alpha"]


def test_service_that_dies_while_the_daemon_is_down_is_restarted():
    cluster = without_quorum(pair())
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(0.1)
    cluster.node("alpha").guard.kill("web", "program")
    assert cluster.runs("web", "alpha", within=2.0)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_cut_off", [True, False])
def test_daemon_that_is_back_late_restarts_nothing_without_a_term(is_cut_off):
    """The operator has given up on the daemon, and has ended the service instead of cutting the power."""
    cluster = pair("service web {\n run = /usr/sbin/nginx\n}\n", {})
    cluster.node("alpha").restart(HANDOVER_TIMEOUT + 1)
    cluster.pass_time(5)
    cluster.node("alpha").guard.kill("web", "program")
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta")
    if is_cut_off:
        cluster.partition([1], [2])
    since = len(cluster.history.records)
    cluster.pass_time(HANDOVER_TIMEOUT)
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(5)
    assert not step_events(cluster, since, "runs", "ended")


@pytest.mark.tier("all")
def test_daemon_that_was_back_late_restarts_services_again_after_a_term():
    cluster = pair(keys={})
    cluster.node("alpha").restart(HANDOVER_TIMEOUT + 1)
    cluster.pass_time(HANDOVER_TIMEOUT + 6)
    without_quorum(cluster).node("alpha").guard.kill("web", "program")
    assert cluster.runs("web", "alpha", within=0.5)


@pytest.mark.tier("all")
def test_service_is_restarted_while_its_node_waits_for_a_fence():
    cluster = pair()
    cluster.fence_devices.fails = True
    cluster.node("beta").power_off()
    for pause in (1.1, 1.1, 60, 0.1):  # before, during and after the membership change
        cluster.node("alpha").guard.kill("web", "program")
        assert cluster.runs("web", "alpha", within=1.5)
        cluster.pass_time(pause)


def test_restart_limits_apply_without_quorum():
    cluster = without_quorum(pair())
    cluster.node("alpha").guard.inject("fail", "web", 30)
    cluster.node("alpha").guard.kill("web", "program")
    cluster.pass_time(20)
    assert not cluster.running("web", "address")
    since = len(cluster.history.records)
    cluster.pass_time(60)
    assert not step_events(cluster, since, "runs"), "the node has released the service"
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("web", "alpha")


@pytest.mark.parametrize("crashes", [False, True])
def test_cut_off_node_restarts_a_service_only_until_its_lease_ends(crashes):
    cluster = Failover(WEB, 3).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    cluster.partition([1], [2, 3])
    if crashes:
        cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(2.3)
    cluster.node("alpha").guard.kill("web", "program")
    assert cluster.runs("web", "alpha", within=0.2)
    assert cluster.runs("web", "beta")
    assert not cluster.wait(lambda: cluster.running("web") != ["beta"], 20.0)


def test_nothing_is_restarted_in_maintenance_although_the_new_table_lacks_it():
    cluster = pair()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.node("beta").power_off()
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(0.1)
    cluster.node("alpha").guard.kill("web", "program")
    assert not cluster.runs("web", "alpha", within=20.0)


def test_dependent_service_is_restarted_in_order_without_quorum():
    files = "service files {\n mount = /dev/disk /srv\n run = /bin/files\n}\n"
    cluster = without_quorum(pair(files + WEB.replace("}", " with = files\n after = files\n}")))
    since = len(cluster.history.records)
    runner = cluster.engine().local.runners[0]
    for _ in range(3):  # at `migration_threshold`, a failure so soon after a start would end the restarts
        runner.on_fault(runner.unit.components[0], "is no longer mounted")
        runner.reconcile()
        cluster.node("alpha").carry_out()
        cluster.pass_time(1.5)
    seen = [one[:3] for one in step_events(cluster, since, "runs", "ended")]
    assert seen.index(("ended", "web", "program")) < seen.index(("ended", "files", "mount"))
    assert seen[-1][:2] == ("runs", "web")
    assert cluster.running("web") == cluster.running("files") == ["alpha"]


@pytest.mark.tier("all")
def test_primary_is_not_promoted_again_without_a_term():
    cluster = without_quorum(pair(WEB + DB))
    assert step_events(cluster, 0, "promoted")[-1] == ("promoted", "db", "pgsql", 1)
    since = len(cluster.history.records)
    cluster.node("alpha").guard.kill("db")
    cluster.pass_time(60)
    assert not step_events(cluster, since, "runs", "promoted")
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.wait(lambda: step_events(cluster, since, "promoted"), 30.0)


def service_alerts(cluster, since):
    found = (one for one in cluster.history.records[since:] if isinstance(one, Notified))
    return [one.content[-1] for one in found if one.event == BEGINS and one.content[2].startswith("service")]


def test_lasting_failures_are_alerted_without_quorum():
    cluster = without_quorum(pair("alert = /bin/page\n" + WEB + DB))
    since, guard = len(cluster.history.records), cluster.node("alpha").guard
    guard.kill("web", "program")
    cluster.pass_time(5)
    assert not service_alerts(cluster, since), "a quick restart is no event with quorum either"
    guard.inject("fail", "web", 30)
    guard.kill("web", "program")
    guard.kill("db")
    cluster.pass_time(40)
    failed = sorted(one.partition(":")[0] for one in service_alerts(cluster, since))
    assert failed == ["db has failed on alpha", "web has failed on alpha"]


# Shutdown.


def shut_down(cluster, seconds):
    """Shut alpha down. Its service `slow` needs that many seconds to stop."""
    node = cluster.node("alpha")
    node.stop_scale = 1.0
    node.guard.inject("stuck", "slow", seconds)
    node.leave()


@pytest.mark.tier("all")
@pytest.mark.parametrize("nodes", [2, 3])
def test_shutdown_hands_over_each_service_when_it_has_stopped(nodes):
    cluster = pair(WEB + SLOW) if nodes == 2 else Failover(WEB + SLOW, 3).start()
    assert cluster.runs("slow", "alpha")
    shut_down(cluster, 25)
    assert cluster.runs("web", "beta", within=0.5)
    assert not cluster.wait(lambda: cluster.running("slow") != ["alpha"], 24.0)
    assert cluster.runs("slow", "beta", within=7.0)
    cluster.pass_time(10)
    assert not cluster.fence_devices.switched
    cluster.node("alpha").start()
    cluster.pass_time(10)
    assert cluster.order(Operation.SI_SWAP, "web", "alpha") == "OK", "the node is not on standby"
    assert cluster.runs("web", "alpha")


@pytest.mark.tier("all")
def test_shutdown_hands_over_a_primary():
    cluster = pair(WEB + SLOW + DB)
    cluster.order(Operation.SI_SWAP, "db", "alpha")
    cluster.pass_time(1)
    since = len(cluster.history.records)
    shut_down(cluster, 25)
    cluster.pass_time(2)
    assert step_events(cluster, since, "promoted", "demoted") == [
        ("demoted", "db", "pgsql", 1),
        ("promoted", "db", "pgsql", 2),
    ]


@pytest.mark.tier("all")
def test_shutdown_continues_if_the_ring_changes():
    cluster = Failover(WEB + SLOW, 3).start()
    assert cluster.runs("slow", "alpha")
    shut_down(cluster, 15)
    assert cluster.runs("web", "beta", within=0.5)
    since = len(cluster.history.records)
    cluster.node("gamma").guard.restart("kill")
    assert cluster.runs("slow", "beta", within=25.0)
    assert step_events(cluster, since, "runs") == [("runs", "slow", "program", 2)]


def test_shutdown_does_not_wait_for_ever_for_a_dependent_on_another_node():
    shop = "service shop {\n run = /bin/shop\n after = web\n nodes = beta\n}\n"
    cluster = pair(WEB + shop)
    cluster.node("beta").guard.inject("stuck", "shop", 1000)
    shut_down(cluster, 0)
    until_stop_fails = DEFAULT_TIMES.terminate + STUCK_TIMEOUT
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], until_stop_fails - 1)
    assert cluster.runs("web", "beta", within=3.0)


def test_shutdown_has_no_handover_beside_a_member_without_a_ledger(monkeypatch):
    monkeypatch.setattr(Ledger, "all_report", lambda self, members: False)
    cluster = pair(WEB + SLOW)
    shut_down(cluster, 10)
    assert not cluster.runs("web", "beta", within=9.0)
    assert not cluster.engine("beta").table.stopping
    assert cluster.runs("web", "beta", within=7.0)
