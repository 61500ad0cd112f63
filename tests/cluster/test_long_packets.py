"""Checks the log's advice when the network silently drops long packets."""

from __future__ import annotations

import re
import sys

import pytest

from tests.conftest import NewCluster, variant
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

HOLE = 1400
"""The longest IP packet that the path passes, in bytes. The interfaces' MTU is 1500."""

SEND = """
from libais import cpg
with cpg.Handle(retry_for=20) as handle:
    handle.join("long")
    handle.mcast_joined(b"x" * 20_000)
    for event in handle.events(20):
        if isinstance(event, cpg.Deliver):
            break
"""
RECEIVE = """
from libais import cpg
with cpg.Handle(retry_for=20) as handle:
    handle.join("long")
    print("joined", flush=True)
    for event in handle.events(20):
        if isinstance(event, cpg.Deliver):
            print(len(event.message))
            break
"""


def with_a_hole(new_cluster: NewCluster, mix: str, settings: Settings) -> Cluster:
    cluster = new_cluster(mix, settings)
    cluster.start()
    for nodeid, faults in cluster.faults.items():
        faults.longest = HOLE if nodeid == 2 else 1500
        faults.apply()
    return cluster


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("mix", "transport", "key"),
    [variant("aa", "udpu", "netmtu"), variant("as", "udpu", "netmtu"), ("aa", "knet", "knet_mtu")],
)
def test_mtu_advised_in_the_log_restores_delivery(
    new_cluster: NewCluster, mix: str, transport: str, key: str
) -> None:
    """knet discovers the path MTU itself unless one is configured, so the test configures one."""
    cluster = with_a_hole(new_cluster, mix, Settings(transport, {"token": 1000, key: 1500}))
    node = cluster[1]
    node.popen([sys.executable, "-c", SEND])
    advice = rf"Packets of more than (\d+) bytes are lost .* node 2 .* set '{key}: (\d+)'"
    wait_until(lambda: re.search(advice, node.log.text()), TIMEOUT, lambda: node.log.text()[-3000:])
    found = re.search(advice, node.log.text())
    assert found is not None
    assert found[1] == found[2] == str(HOLE)
    cluster.close()

    cluster = with_a_hole(new_cluster, mix, Settings(transport, {"token": 1000, key: HOLE}))
    receiver = cluster[2].popen([sys.executable, "-c", RECEIVE])
    assert receiver.stdout is not None
    assert receiver.stdout.readline() == "joined\n"
    cluster[1].run([sys.executable, "-c", SEND], 40)
    assert receiver.communicate(timeout=TIMEOUT)[0] == "20000\n"
