"""Checks that corosync-qdevice and corosync-qnetd work with aisexec nodes as with corosync nodes."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.needs import missing
from tests.drop_in.qdevice import QuorumDevice, configuration
from tests.harness.config_file import Settings

MIXES = os.environ.get("AISEXEC_QDEVICE_MIXES", "ss aa as").split()
THREE = os.environ.get("AISEXEC_QDEVICE_THREE", "sss aaa aas").split()
"""The kinds of nodes (s: corosync, a: aisexec). The corosync-only mixes validate the tests themselves."""


@pytest.fixture
def device(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QuorumDevice]:
    """Provide a running, quorate cluster of the kinds in `request.param` with a quorum device.

    The device has one vote fewer than there are nodes.
    """
    mix: str = request.param
    votes = len(mix) - 1
    algorithm = "ffsplit" if votes == 1 else "lms"
    if reason := missing("qdevice", mix):
        pytest.skip(reason)
    with DropInCluster(mix, tmp_path, Settings(extra=configuration(algorithm, votes))) as cluster:
        device = QuorumDevice(cluster, tmp_path)
        device.start_server()
        cluster.start()
        for nodeid in cluster.nodes:
            device.start(nodeid)
        device.wait_votes(dict.fromkeys(cluster.nodes, (len(mix) + votes, True, "A,V,NMW")))
        yield device
        assert {node: node.logged_errors() for node in cluster.nodes.values() if node.logged_errors()} == {}


@pytest.mark.parametrize("device", MIXES, indirect=True)
@pytest.mark.parametrize("lost", [1, 2])
def test_device_keeps_the_last_node_quorate(device: QuorumDevice, lost: int) -> None:
    cluster, left = device.cluster, 3 - lost
    cluster[lost].machine.cut_power()
    device.wait_votes({left: (2, True, "A,V,NMW")})

    # Without the device, one vote of three is not a quorum.
    device.machine.cut_power()
    device.wait_votes({left: (1, False, "A,NV,NMW")})

    device.start_server()
    device.wait_votes({left: (2, True, "A,V,NMW")})
    cluster[lost].start()
    cluster.wait_together([1, 2])
    device.start(lost)
    device.wait_votes(dict.fromkeys((1, 2), (3, True, "A,V,NMW")))


@pytest.mark.parametrize("device", MIXES, indirect=True)
def test_device_decides_a_partition(device: QuorumDevice) -> None:
    cluster = device.cluster
    cluster.partition({1}, {2})
    # Both partitions reach qnetd, which prefers the one with the lowest node id.
    device.wait_votes({1: (2, True, "A,V,NMW"), 2: (1, False, "A,NV,NMW")})
    cluster.heal()
    device.wait_votes(dict.fromkeys((1, 2), (3, True, "A,V,NMW")))

    # Stop qdevice cleanly on node 2.
    assert device.stop(2) == 0
    device.wait_votes({1: (3, True, "A,V,NMW"), 2: (2, True, "NR")})


@pytest.mark.parametrize("device", THREE, indirect=True)
def test_device_keeps_the_last_of_three_quorate(device: QuorumDevice) -> None:
    cluster = device.cluster
    cluster[1].machine.cut_power()
    device.wait_votes(dict.fromkeys((2, 3), (4, True, "A,V,NMW")))
    cluster[3].machine.cut_power()
    device.wait_votes({2: (3, True, "A,V,NMW")})


@pytest.mark.parametrize("device", ["aa"], indirect=True)
def test_node_that_boots_alone_does_not_start_what_its_peer_runs_in_maintenance(device: QuorumDevice) -> None:
    cluster = device.cluster

    def aisctl(nodeid, *words):
        return cluster[nodeid].machine.call([sys.executable, "-m", "aisexec_tools.aisctl", *words])

    for node in cluster.nodes.values():
        node.machine.path("etc/corosync/amf.conf").write_text("service db {\n run = /bin/sleep 600\n}\n")
    assert cluster[1].machine.call(["corosync-cfgtool", "-R"])[0] == 0
    cluster.wait_for(lambda: aisctl(1, "status")[0] == 0, 40, "the service runs")

    cluster[2].machine.cut_power()
    device.wait_votes({1: (2, True, "A,V,NMW")})
    status, text = aisctl(1, "maintenance", "on")
    assert status != 0
    assert "could get quorum without knowing of the maintenance" in text

    cluster[2].start()
    cluster.wait_together([1, 2])
    device.start(2)
    device.wait_votes(dict.fromkeys((1, 2), (3, True, "A,V,NMW")))
    assert aisctl(1, "maintenance", "on")[0] == 0
    cluster[2].machine.cut_power()
    device.stop(1)
    cluster[1].stop()
    cluster[2].start()
    cluster.wait_together([2])
    device.start(2)
    device.wait_votes({2: (2, True, "A,V,NMW")})
    cluster.wait_for(lambda: "node1 to rejoin" in aisctl(2, "service", "why", "db")[1], 40, "node 2 waits")
