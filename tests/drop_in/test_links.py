"""Tests rings with two knet links, of which one works in one direction only."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from tests.conftest import NewCluster, need
from tests.harness.bad_switch import BadSwitch, Faults
from tests.harness.config_file import Settings, encryption
from tests.harness.scenarios import Group, wait_traffic
from tests.soak.links import wait_all_up, wait_backoff_over

FAILURE_TIME = 6.0
"""The duration of a fault, in seconds. It is longer than any node needs to mark a link as down."""


def two_links(directory: Path, mode: str = "passive") -> Settings:
    return Settings(
        transport="knet", links=2, totem={"token": 1000, "link_mode": mode, **encryption(directory)}
    )


def one_way(switch: BadSwitch, nodeid: int, group: Group) -> None:
    """Drop this node's outgoing packets on link 0 for a while, and check that traffic continues."""
    switch.set(0, Faults(cut=[(nodeid, 0)]))
    began = time.monotonic()
    while time.monotonic() < began + FAILURE_TIME:
        wait_traffic(group.programs.values())
    switch.set(0, Faults())


@pytest.mark.parametrize("mode", ["passive", "active", "rr"])
def test_a_link_that_works_one_way_only_changes_no_ring(
    mode: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    need("sas")
    cluster = new_cluster("sas", two_links(tmp_path, mode))
    with BadSwitch(cluster.network) as switch:
        ring = cluster.start()
        group = Group(cluster, tmp_path)
        group.send_all(0, 1, 20_000, pause_us=5000)
        for nodeid in (1, 2):
            wait_backoff_over(cluster)
            one_way(switch, nodeid, group)
        group.stop_sending()
        group.finish()
        assert cluster.wait_formed() == ring


def test_aisexec_nodes_survive_the_failure_of_a_link_that_just_came_up(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    """corosync nodes would keep using such a link for up to ten times as long."""
    cluster = new_cluster("aaa", two_links(tmp_path))
    with BadSwitch(cluster.network) as switch:
        ring = cluster.start()
        group = Group(cluster, tmp_path)
        group.send_all(0, 1, 20_000, pause_us=5000)
        for nodeid in (1, 2, 3):
            wait_all_up(cluster)
            one_way(switch, nodeid, group)
        group.stop_sending()
        group.finish()
        assert cluster.wait_formed() == ring
