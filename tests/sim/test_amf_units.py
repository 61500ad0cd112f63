"""Services that are systemd units, which operators can also start and stop by hand."""

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import Failover

WEB = """
service web {
    unit = nginx.service
}
"""
COMPONENT = "safComp=unit,safSu=alpha,safSg=web,safApp=web"


@pytest.fixture
def cluster():
    cluster = Failover(WEB).start()
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["alpha"], 20)
    cluster.pass_time(1)
    cluster.since = len(cluster.history.records)
    return cluster


def events(cluster):
    records = cluster.history.records[cluster.since :]
    return [one.event for one in records if isinstance(one, Notified) and one.event in ("runs", "ended")]


def test_dead_systemd_unit_is_restarted_at_once(cluster):
    cluster.node("alpha").guard.kill("web")
    assert cluster.wait(lambda: events(cluster) == ["ended", "runs"], 0.1)


def test_systemd_unit_that_died_during_a_daemon_restart_is_restarted(cluster):
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(0.1)
    cluster.node("alpha").guard.kill("web")
    assert cluster.wait(lambda: events(cluster) == ["ended", "runs"], 5)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("by_hand", [True, False])
def test_systemd_unit_stopped_in_maintenance_is_restarted_unless_started_by_hand(cluster, by_hand):
    programs = cluster.node("alpha").guard
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    programs.kill("web")
    cluster.pass_time(20)
    if by_hand:
        programs.kernel.systemd.start("nginx.service", COMPONENT)
    assert events(cluster) == ["ended", "runs"][: 1 + by_hand]
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    cluster.pass_time(20)
    assert events(cluster) == ["ended", "runs"]
    programs.kill("web")
    assert cluster.wait(lambda: len(events(cluster)) == 4, 1), "it is monitored again"


CHECKED = WEB.replace("}", "check = systemctl is-active listener.service\n}")
"""Its check passes once the test has started another unit."""


@pytest.mark.parametrize("text", [WEB, CHECKED], ids=["plain", "checked"])
def test_unit_that_exits_at_once_fails_over_in_seconds(text):
    cluster = Failover(text, 2)
    cluster.node("alpha").guard.kernel.systemd.unit("nginx.service").crashes = 99
    standby = cluster.node("beta").guard.kernel.systemd.unit("nginx.service")
    assert cluster.start().wait(lambda: standby.state == "active", 10)
    assert "has ended" in cluster.engine().table.units[0].note


@pytest.mark.parametrize("kind", ["simple", "oneshot", "restarted by systemd"])
def test_unit_that_lives_has_time_for_its_first_check(kind):
    cluster = Failover(CHECKED, 2)
    systemd = cluster.node("alpha").guard.kernel.systemd
    unit = systemd.unit("nginx.service")
    unit.has_processes = kind != "oneshot"
    assert cluster.start().wait(lambda: unit.state == "active", 10)
    if kind == "restarted by systemd":
        systemd.drop_ins.clear()  # a daemon that runs outside systemd writes none
        unit.restarts = True
        unit.crashes = 20
        unit.main.exit(1)
    cluster.pass_time(5)
    systemd.start("listener.service")
    assert cluster.wait(lambda: cluster.engine().table.actives(0), 2)
    assert unit.state == "active"
    assert cluster.engine().local.runners[0].unit.failures == 0
