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


@pytest.mark.tier("test")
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
