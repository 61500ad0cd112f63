"""When quorum returns, an absent node gets one lease to appear before it is fenced."""

from dataclasses import replace

import pytest

from aisexec.config.types.lease_length import takeover_time
from tests.conftest import variant
from tests.harness.shared.sim.nodes import members
from tests.harness.shared.sim.separate_lease import FENCE, LEASE, SETTINGS, started


def reboot_switch(cluster, late, seconds=20):
    """Cut all nodes off, and then connect all but the late one."""
    cluster.heal()
    cluster.partition([1], [2], [3])
    cluster.pass_time(seconds)
    cluster.heal()
    early = sorted({1, 2, 3} - {late})
    cluster.partition(early, [late])
    assert cluster.wait(lambda: cluster.is_synchronised(early), 5)


def assert_all_serve_without_a_fence(cluster):
    cluster.heal()
    assert not cluster.wait(lambda: cluster.fence_devices.switched, LEASE + 3)
    assert members(cluster) == [1, 2, 3]
    assert len(cluster.running("web")) == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("late", "seconds", "lease"), [(3, 3, LEASE), (1, LEASE, LEASE), variant(2, 1, LEASE), (3, 3, 0.0)]
)
def test_node_whose_port_returns_last_is_not_fenced(late, seconds, lease):
    cluster = started(FENCE, settings=replace(SETTINGS, lease=lease))
    reboot_switch(cluster, late)
    assert not cluster.wait(lambda: cluster.running("web"), seconds), "the wait releases nothing"
    assert_all_serve_without_a_fence(cluster)


def test_node_that_stays_away_is_fenced_after_one_lease():
    cluster = started(FENCE)
    reboot_switch(cluster, late=1)
    assert not cluster.wait(lambda: cluster.fence_devices.switched or cluster.running("web"), LEASE)
    assert "fencing of alpha, unless it returns" in " ".join(cluster.why("web", "beta"))
    assert cluster.runs("web", "beta", within=takeover_time(LEASE) - LEASE + 1)
    assert cluster.fence_devices.switched == [("alpha", "off")]


def test_node_that_is_reported_off_is_not_awaited():
    cluster = started(FENCE)
    cluster.node("alpha").power_off()
    reboot_switch(cluster, late=1)
    assert cluster.runs("web", "beta", within=2)
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("interruption", ["switch", "restart", "crash"])
def test_interruption_does_not_shorten_the_wait(interruption):
    cluster = started(FENCE)
    reboot_switch(cluster, late=3)
    cluster.pass_time(1)
    fencer = cluster.node("alpha")
    if interruption == "switch":
        reboot_switch(cluster, late=3, seconds=10)
    elif interruption == "restart":
        fencer.restart(0.5)
    else:
        fencer.end("crash")
        fencer.start()
    cluster.pass_time(LEASE - 1)
    assert_all_serve_without_a_fence(cluster)


def test_node_that_has_returned_gets_no_extra_time_when_it_is_lost_again():
    cluster = started(FENCE, settings=replace(SETTINGS, lease=0.0))
    reboot_switch(cluster, late=3)
    cluster.heal()
    cluster.settle([1, 2, 3])
    cluster.pass_time(0.1)
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: cluster.fence_devices.switched == [("gamma", "off")], 2.5)
