"""Units of systemd, which somebody else may start and end, too."""

import pytest

from aisexec.sim.cluster.history import Heard
from aisexec_ipc.layouts.amf import Operation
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


def told(cluster):
    records = cluster.history.records[cluster.since :]
    return [one.event for one in records if isinstance(one, Heard) and one.event in ("runs", "ended")]


def test_one_that_dies_is_started_again_at_once(cluster):
    cluster.node("alpha").programs_held.kill("web")
    assert cluster.wait(lambda: told(cluster) == ["ended", "runs"], 0.1)


def test_one_that_died_without_an_executive_is_started_again(cluster):
    cluster.node("alpha").programs_held.restart("kill")
    cluster.pass_time(0.1)
    cluster.node("alpha").programs_held.kill("web")
    assert cluster.wait(lambda: told(cluster) == ["ended", "runs"], 5)


@pytest.mark.parametrize("by_hand", [True, False])
def test_whoever_has_worked_on_it_in_maintenance_may_have_started_it(cluster, by_hand):
    programs = cluster.node("alpha").programs_held
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    programs.kill("web")
    cluster.pass_time(20)
    if by_hand:
        programs.start_by_hand(COMPONENT)
    assert told(cluster) == ["ended", "runs"][: 1 + by_hand]
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    cluster.pass_time(20)
    assert told(cluster) == ["ended", "runs"]
    programs.kill("web")
    assert cluster.wait(lambda: len(told(cluster)) == 4, 1), "it is looked after as before"
