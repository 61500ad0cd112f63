"""A daemon starts and reloads although another node's name does not resolve, and that node joins later."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.node import START_TIMEOUT, TIMEOUT, Node
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.executed]

SILENT_NAME_SERVER = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind(("127.0.0.1", 53))
print("bound", flush=True)
sys.stdin.read()
"""


def use_names(node: Node, peer: Node, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Let a node know its peer only by name, and return its own /etc/hosts, which is empty."""
    files = {
        "hosts": "",
        "resolv.conf": "nameserver 127.0.0.1\noptions timeout:4 attempts:1\n",
        "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
    }
    for name, text in files.items():
        (node.directory / name).write_text(text)
    mounts = "".join(f"mount --bind {node.directory / name} /etc/{name} && " for name in files)
    command = ["unshare", "--mount", "sh", "-c", f'{mounts}exec "$@"', "sh", *node.command()]
    monkeypatch.setattr(node, "command", lambda: command)
    node.configuration.write_text(node.configuration.read_text().replace(peer.host.address, "peer.test"))
    return node.directory / "hosts"


@pytest.mark.parametrize(
    ("transport", "is_slow"),
    [("knet", False), ("udpu", True), ("udp", False)],
)
def test_services_run_and_the_peer_joins_when_its_name_resolves(
    new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, transport: str, is_slow: bool
) -> None:
    cluster = new_cluster("aa", Settings(transport=transport, votes={1: 2}))
    node, peer, started = cluster[1], cluster[2], tmp_path / "started"
    hosts = use_names(node, peer, monkeypatch)
    for one in (node, peer):
        service = f'service web {{\n run = /bin/sh -c "touch {started}; exec sleep 1000"\n}}\n'
        (one.directory / "amf.conf").write_text(service)
    if is_slow:
        server = node.popen([sys.executable, "-c", SILENT_NAME_SERVER], stdin=subprocess.PIPE)
        assert server.stdout is not None
        assert server.stdout.readline() == "bound\n"
    node.start()
    node.log.wait_for("The name peer.test does not resolve", START_TIMEOUT)
    wait_until(started.exists, START_TIMEOUT, node.log.text)
    node.run(["corosync-cfgtool", "-R"])
    node.run(["corosync-cfgtool", "-s"])

    peer.start()
    node.log.wait_for(f"Packet rejected from {peer.host.address}", START_TIMEOUT)
    hosts.write_text("127.0.1.1 peer.test\n")
    node.log.wait_for("127.0.1.1 cannot be the address of another node", TIMEOUT)
    hosts.write_text(f"{peer.host.address} peer.test\n")
    ring = cluster.wait_formed()
    assert peer.host.address in node.run(["corosync-cfgtool", "-a", "2"])

    hosts.write_text("")  # a reload keeps the address of a name that has stopped resolving
    mark = node.log.mark()
    node.run(["corosync-cfgtool", "-R"])
    node.log.wait_for("Configuration reloaded", TIMEOUT, mark)
    assert "does not resolve" not in node.log.text(mark)
    assert cluster.wait_formed().members == ring.members
    assert "Traceback" not in node.output()
    assert node.stop() == 0
