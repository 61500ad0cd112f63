"""A takeover waits for the stop of a container's systemd unit, and for that unit only."""

from math import inf

import pytest

from aisexec.config.types.unit_properties import SHOW_UNIT_TYPE
from aisexec.services.failover.amf.runner import unit_tasks
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.guard.systemd import Systemd
from tests.conftest import variant
from tests.harness.failover import Failover

STOP_TIMEOUT = 8
SERVICES = f"""
service shop {{
nodes = beta gamma
unit = shop
stop = {STOP_TIMEOUT}s
}}
service web {{
nodes = beta gamma
unit = nginx
}}
"""


def with_container(*names):
    cluster = Failover(SERVICES)
    for name in names:
        unit = cluster.node(name).guard.kernel.systemd.unit("shop")
        unit.stop_command = "/usr/bin/docker stop shop"
        unit.stop_time = STOP_TIMEOUT - 2
    cluster.start().pass_time(2)
    return cluster


def extra_wait_for_shop(cluster):
    """Cut beta off, and return by how many seconds shop starts after web."""
    predicted = {row.label: row.after / 1000 for row in cluster.what_if("beta")}
    cluster.partition([2], [1, 3])
    assert cluster.wait(lambda: "gamma" in cluster.running("web", "unit"), 60)
    begin = cluster.now
    assert cluster.wait(lambda: "gamma" in cluster.running("shop", "unit"), 60)
    assert predicted["shop"] - predicted["web"] == pytest.approx(cluster.now - begin, abs=0.2)
    return cluster.now - begin


def kills(cluster, unit):
    return cluster.node("beta").guard.kernel.systemd.unit(unit).kills


def test_stop_command_is_not_killed_and_the_takeover_waits_for_it():
    cluster = with_container("alpha", "beta", "gamma")
    assert extra_wait_for_shop(cluster) == pytest.approx(STOP_TIMEOUT, abs=0.2)
    assert (kills(cluster, "shop"), kills(cluster, "nginx")) == (0, 1)


def test_nodes_that_count_no_container_wait_for_the_lost_nodes_own_time():
    cluster = with_container("beta")
    cluster.partition([2], [1, 3])
    assert cluster.wait(lambda: "gamma" in cluster.running("shop", "unit"), 60)
    assert cluster.node("beta").guard.kernel.systemd.unit("shop").state == "inactive"
    assert kills(cluster, "shop") == 0


def test_types_are_asked_for_again_if_the_guard_truncates_the_answer(monkeypatch):
    systemctl = Systemd.systemctl

    def show_last_unit(systemd, process):
        if process.component == "copies=systemd" and len(process.argv) == len(SHOW_UNIT_TYPE) + 2:
            process.argv = (*SHOW_UNIT_TYPE, process.argv[-1])
            truncated.append(process)
        systemctl(systemd, process)

    truncated = []
    monkeypatch.setattr(Systemd, "systemctl", show_last_unit)
    cluster = with_container("alpha", "beta", "gamma")
    assert truncated
    assert extra_wait_for_shop(cluster) == pytest.approx(STOP_TIMEOUT, abs=0.2)


@pytest.mark.parametrize("stop_time", [1.5 * STOP_TIMEOUT, variant(3.5 * STOP_TIMEOUT)])
@pytest.mark.parametrize("is_planned", [True, False])
def test_stop_that_outlasts_its_timeout_is_not_killed_and_holds_the_takeover(
    monkeypatch, stop_time, is_planned
):
    monkeypatch.setattr(unit_tasks, "is_stop_planned", lambda unit: is_planned)
    cluster = with_container("alpha", "beta", "gamma")
    unit = cluster.node("beta").guard.kernel.systemd.unit("shop")
    unit.main.stop_time = stop_time
    begin = cluster.now
    assert cluster.order(Operation.SI_SWAP, "shop", "gamma") == "OK"
    assert cluster.wait(lambda: "gamma" in cluster.running("shop", "unit"), 120)
    assert (unit.kills, unit.state) == (0, "inactive")
    assert cluster.now >= begin + stop_time


@pytest.mark.parametrize("hangs", [False, True])
def test_unit_that_only_follows_the_engine_gets_its_stop_command_and_is_killed_at_its_timeout(hangs):
    cluster = Failover(SERVICES)
    for node in cluster.nodes.values():
        unit = node.guard.kernel.systemd.unit("shop")
        unit.stop_command, unit.after = "/opt/shop/down", ("docker.service",)
        unit.stop_time = inf if hangs else STOP_TIMEOUT - 2
    cluster.start().pass_time(2)
    assert extra_wait_for_shop(cluster) == pytest.approx(STOP_TIMEOUT, abs=0.2)
    assert cluster.node("beta").guard.kernel.systemd.unit("shop").main is None
    assert kills(cluster, "shop") == hangs


def test_move_kills_a_hung_unit_that_only_follows_the_engine():
    cluster = Failover(SERVICES)
    unit = cluster.node("beta").guard.kernel.systemd.unit("shop")
    unit.stop_command, unit.after, unit.stop_time = "/opt/shop/down", ("docker.service",), inf
    cluster.start().pass_time(2)
    assert cluster.order(Operation.SI_SWAP, "shop", "gamma") == "OK"
    assert cluster.wait(lambda: "gamma" in cluster.running("shop", "unit"), STOP_TIMEOUT + 2)
    assert unit.kills == 1
