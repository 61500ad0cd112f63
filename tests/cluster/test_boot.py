"""Tests start-up order: a daemon that starts before its network, and clients that start before it."""

from __future__ import annotations

import socket
import sys

import pytest

from aisexec.exit_codes import ExitCode
from libais import msg
from tests.conftest import NewCluster, variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.uptime import machine_up_for
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

JUST_STARTED = 20
"""The faked uptime, in seconds."""
HOUR = 3600


def as_just_started(node: Node, monkeypatch: pytest.MonkeyPatch, hostname: str = "") -> None:
    """Make the node's daemon see a machine that has just booted."""
    head = machine_up_for(JUST_STARTED)
    if not head:
        pytest.skip("needs time namespaces (Linux 5.6, util-linux 2.36)")
    if hostname:
        head += ["unshare", "--uts", "sh", "-c", f'hostname {hostname} && exec "$@"', "sh"]
    command = [*head, *node.command()]
    monkeypatch.setattr(node, "command", lambda: command)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("transport", ["udpu", variant("udp"), "knet"])
@pytest.mark.parametrize("hostname", ["", "node1"], ids=["by its address", "by its name"])
def test_daemon_waits_for_its_address_after_boot(
    new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch, transport: str, hostname: str
) -> None:
    cluster = new_cluster("aa", Settings(transport=transport))
    late, other = cluster[1], cluster[2]
    as_just_started(late, monkeypatch, hostname)
    address = ("address", "add", f"{late.host.address}/24", "dev", "eth0")
    late.host.ip("address", "flush", "dev", "eth0")
    other.start()
    late.launch()
    if hostname:
        cluster.wait_formed([1])
    else:  # Without a matching host name, the daemon does not know yet which node it is.
        wait_until(lambda: "s for the network" in late.output(), TIMEOUT, late.output)
    late.host.ip(*address)
    cluster.wait_formed()


def test_missing_address_fails_at_once_long_after_boot(
    new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = new_cluster("a")[1]
    command = [*machine_up_for(HOUR), *node.command()]
    monkeypatch.setattr(node, "command", lambda: command)
    node.host.ip("address", "flush", "dev", "eth0")
    node.launch()
    assert node.wait() == ExitCode.MAIN_CONFIG_READ
    assert "no valid name found for local host" in node.output()


CONNECT = """
from libais import {0}
try:
    {0}.Handle()
except Exception as error:
    print(type(error).__name__, flush=True)
{0}.Handle(retry_for={1})
print("connected")
"""
SEND = """
from libais import msg
with msg.Handle(retry_for=30) as messages:
    messages.send("jobs", b"early")
print("sent")
"""
SERVICES = ["cfg", "ckpt", "clm", "cmap", "cpg", "evs", "evt", "quorum", "votequorum"]


@pytest.mark.tier("all")
def test_clients_wait_for_the_daemon(new_cluster: NewCluster) -> None:
    node = new_cluster("a")[1]
    programs = {
        name: node.popen([sys.executable, "-c", CONNECT.format(name, TIMEOUT)]) for name in SERVICES
    }
    for program in programs.values():
        assert program.stdout is not None
        assert program.stdout.readline() == "LibraryError\n"
    node.start()
    answers = {name: program.communicate(timeout=TIMEOUT)[0] for name, program in programs.items()}
    assert answers == dict.fromkeys(SERVICES, "connected\n")


@pytest.mark.tier("all")
def test_systemd_is_notified_after_the_node_has_joined(new_cluster, tmp_path, monkeypatch):
    cluster = new_cluster("aa")
    cluster[1].start()
    cluster.wait_formed([1])
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(TIMEOUT)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        cluster[2].start()
        while "READY=1" not in (received := systemd.recv(4096).decode()):
            pass
    assert "members 1 2" in received


@pytest.mark.tier("all")
@pytest.mark.parametrize("transport", ["udpu", "knet"])
def test_starting_node_admits_clients_only_after_it_has_joined(
    new_cluster: NewCluster, transport: str
) -> None:
    cluster = new_cluster("aaa", Settings(transport=transport))
    late = cluster[3]
    for nodeid in (1, 2):
        cluster[nodeid].start()
    cluster.wait_formed([1, 2])
    with inside(cluster[1]):
        messages = msg.Handle(retry_for=TIMEOUT)
    with messages, messages.open("jobs", create=True) as queue:
        for _ in range(3):
            program = late.popen([sys.executable, "-c", SEND])
            late.start()
            assert program.communicate(timeout=TIMEOUT)[0] == "sent\n"
            assert queue.get(timeout=TIMEOUT).data == b"early"
            late.kill()
