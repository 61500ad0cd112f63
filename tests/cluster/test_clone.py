"""The log names a second machine that uses a node's address and id."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings, encryption
from tests.harness.node import START_TIMEOUT, AisexecNode
from tests.harness.wait import wait_until

SEND = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
s.sendto(b"", (sys.argv[1], 9))
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize(("transport", "is_sealed"), [("knet", True), ("udpu", True), ("udpu", False)])
def test_log_names_a_clone(
    new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, transport: str, is_sealed: bool
) -> None:
    if not Path("/proc/self/ns/time").exists():
        pytest.skip("needs time namespaces (Linux 5.6), to give the clone another uptime")
    totem = {"token": 1000, **(encryption(tmp_path / "key") if is_sealed else {})}
    cluster = new_cluster("aa", Settings(transport=transport, totem=totem))
    original, other = cluster[1], cluster[2]
    cluster.start()
    host = cluster.network.add_host(3)
    host.ip("address", "flush", "dev", "eth0")
    host.ip("address", "add", f"{original.host.address}/24", "dev", "eth0")
    addresses = {node.nodeid: node.host.address for node in (original, other)}
    clone = AisexecNode(1, host, tmp_path / "clone", cluster.settings, addresses)
    command = ["unshare", "--time", "--monotonic=1000", *clone.command()]
    monkeypatch.setattr(clone, "command", lambda: command)
    try:
        mac = json.loads(clone.run(["ip", "-json", "link", "show", "eth0"]))[0]["address"]
        clone.start()
        original.log.wait_for(f"Duplicate address: the machine with MAC address {mac} on eth0", START_TIMEOUT)
        if transport == "knet":
            other.log.wait_for("two machines send as node 1", START_TIMEOUT)
        elif is_sealed:
            other.log.wait_for("two daemons run with the same nodeid", START_TIMEOUT)
    finally:
        clone.close()


@pytest.mark.tier("ci")
def test_own_broadcast_on_a_second_device_is_no_duplicate(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a", Settings(links=2, transport="knet"))
    node, network = cluster[1], cluster.network
    network.switch.ip("link", "set", "port1.1", "master", "switch0")
    node.host.ip("address", "add", f"{node.host.address}/32", "dev", "eth1")
    cluster.start()
    node.run([sys.executable, "-c", SEND, f"{network.subnets[0]}.200"])
    host = network.add_host(2)
    host.ip("address", "flush", "dev", "eth0")
    host.ip("link", "set", "eth0", "address", "02:00:00:00:00:02")
    host.ip("address", "add", f"{node.host.address}/24", "dev", "eth0")
    subprocess.run(host.enter([sys.executable, "-c", SEND, f"{network.subnets[0]}.200"]), check=True)
    wait_until(lambda: "02:00:00:00:00:02" in node.log.text(), START_TIMEOUT, node.log.text)
    assert all("02:00:00:00:00:02" in line for line in node.log.text().splitlines() if "Duplicate" in line)
