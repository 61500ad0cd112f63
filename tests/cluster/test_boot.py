"""What starts before that which it needs: a node before its network, programs before the executive."""

from __future__ import annotations

import socket
import sys

import pytest

from aisexec.exit_codes import ExitCode
from libais import msg
from tests.conftest import NewCluster, variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import PATIENCE, Node
from tests.harness.uptime import machine_up_for
from tests.harness.wait import wait_until

JUST_STARTED = 20
"""Seconds that the machine seems to have run for."""
HOUR = 3600


def as_just_started(node: Node, monkeypatch: pytest.MonkeyPatch, hostname: str = "") -> None:
    """The executive believes that the machine has just been started."""
    head = machine_up_for(JUST_STARTED)
    if not head:
        pytest.skip("needs time namespaces (Linux 5.6, util-linux 2.36)")
    if hostname:
        head += ["unshare", "--uts", "sh", "-c", f'hostname {hostname} && exec "$@"', "sh"]
    command = [*head, *node.command()]
    monkeypatch.setattr(node, "command", lambda: command)


@pytest.mark.parametrize("transport", ["udpu", variant("udp"), "knet"])
@pytest.mark.parametrize("hostname", ["", "node1"], ids=["by its address", "by its name"])
def test_the_address_comes_after_the_start(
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
    else:  # it does not know yet which node it is
        wait_until(lambda: "waiting for the network" in late.output(), PATIENCE, late.output)
    late.host.ip(*address)
    cluster.wait_formed()


def test_a_machine_that_runs_for_long_is_told_at_once(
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


def test_programs_wait_for_the_executive(new_cluster: NewCluster) -> None:
    node = new_cluster("a")[1]
    programs = {
        name: node.popen([sys.executable, "-c", CONNECT.format(name, PATIENCE)]) for name in SERVICES
    }
    for program in programs.values():
        assert program.stdout is not None
        assert program.stdout.readline() == "LibraryError\n"
    node.start()
    answers = {name: program.communicate(timeout=PATIENCE)[0] for name, program in programs.items()}
    assert answers == dict.fromkeys(SERVICES, "connected\n")


def test_systemd_is_told_when_a_node_has_found_the_others(new_cluster, tmp_path, monkeypatch):
    cluster = new_cluster("aa")
    cluster[1].start()
    cluster.wait_formed([1])
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(PATIENCE)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        cluster[2].start()
        while "READY=1" not in (heard := systemd.recv(4096).decode()):
            pass
    assert "members 1 2" in heard


@pytest.mark.parametrize("transport", ["udpu", "knet"])
def test_a_node_that_starts_knows_what_the_others_have(new_cluster: NewCluster, transport: str) -> None:
    """Its programs are let in when it has found them, not while it is still alone."""
    cluster = new_cluster("aaa", Settings(transport=transport))
    late = cluster[3]
    for nodeid in (1, 2):
        cluster[nodeid].start()
    cluster.wait_formed([1, 2])
    with inside(cluster[1]):
        messages = msg.Handle(retry_for=PATIENCE)
    with messages, messages.open("jobs", create=True) as queue:
        for _ in range(3):
            program = late.popen([sys.executable, "-c", SEND])
            late.start()
            assert program.communicate(timeout=PATIENCE)[0] == "sent\n"
            assert queue.get(timeout=PATIENCE).data == b"early"
            late.kill()
