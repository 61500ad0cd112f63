"""Tests with the development versions of corosync and libknet (see tests.harness.next_corosync)."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from tests.conftest import NewCluster, need
from tests.harness import scenarios
from tests.harness.bad_switch import BadSwitch, Faults
from tests.harness.config_file import Settings, encryption
from tests.harness.node import Node
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]


@pytest.mark.parametrize("mix", ["na", "nsa", "nna"])
def test_total_order_and_restart_in_a_mixed_ring(mix: str, new_cluster: NewCluster, tmp_path: Path) -> None:
    need(mix)
    cluster = new_cluster(mix, Settings(transport="knet", totem={"token": 1000, **encryption(tmp_path)}))
    cluster.start()
    scenarios.total_order(cluster, tmp_path)
    scenarios.kill_and_restart(cluster, tmp_path, 1)


SLOW = 6_000_000
"""A link bandwidth, in bytes per second, at which a frame overtakes the end of one on the other link."""


@pytest.mark.parametrize("mode", ["active", "rr"])
def test_none_of_our_frames_is_lost_on_several_slow_links(
    mode: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    """libknet discards a frame if a fragment of an earlier frame arrives between its fragments."""
    need("na")
    totem = {"token": 1000, "link_mode": mode, **encryption(tmp_path)}
    cluster = new_cluster("na", Settings(transport="knet", links=2, totem=totem))
    with BadSwitch(cluster.network) as switch:
        for link in (0, 1):
            switch.set(link, Faults(rate=SLOW))
        cluster.start()
        for nodeid, other in ((1, 2), (2, 1)):  # The next corosync does not log every link that comes up.
            up = f"stats.knet.node{other}.link1.connected (u8) = 1"
            wait_until(partial(is_shown, up, cluster[nodeid]), 20.0, f"{up} on node {nodeid}")
        group = scenarios.Group(cluster, tmp_path)
        group.send_all(100, 20_000, 60_000)
        group.wait_sent()
        group.finish()
    assert is_shown("srp.mcast_retx (u64) = 0\n", cluster[2])


def is_shown(text: str, node: Node) -> bool:
    """Return true if the node's statistics contain the text."""
    return text in node.run(["corosync-cmapctl", "-m", "stats"])


def test_file_without_crypto_settings_needs_secauth_on(new_cluster: NewCluster, tmp_path: Path) -> None:
    """The next corosync encrypts by default and aisexec does not. Both understand `secauth: on`."""
    need("na")
    totem = {"token": 1000, "keyfile": encryption(tmp_path)["keyfile"]}
    cluster = new_cluster("na", Settings(transport="knet", totem=totem))
    ours = cluster[2].configuration
    assert "the next corosync release turns encryption on by default" in check(cluster[2].run, ours)
    for node in cluster.nodes.values():
        node.start()
    cluster[2].log.wait_for("A new membership", 20.0)
    wait_until(lambda: "Unable to decrypt packet" in cluster[1].log.text(), 20.0, "node 1 hears open packets")
    cluster[2].stop()
    ours.write_text(ours.read_text().replace("totem {\n", "totem {\n    secauth: on\n"))
    cluster.start()


def check(run: Callable[..., str], configuration: Path) -> str:
    """Return the output of `aisexec -t`."""
    return run([sys.executable, "-m", "aisexec.main", "-t", "-c", configuration])
