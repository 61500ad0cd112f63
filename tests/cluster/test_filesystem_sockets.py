"""Checks that with libqb's force-filesystem-sockets, clients connect from any network namespace."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from aisexec_ipc.addresses import DIRECTORIES, FORCE_FILE
from tests.conftest import NewCluster, need
from tests.harness.node import ROOT, Node

pytestmark = pytest.mark.tier("ci")

PRIVATE = """
set -e
mkdir -p /run/etc
cp -a /etc/. /run/etc
mkdir -p /run{folder}
touch /run{file}
mount --bind /run/etc /etc
exec "$@"
"""
"""This script gives the daemon a private /etc that contains libqb's marker file."""

PYTHON = "from libais import cmap; print(cmap.Handle(retry_for=20).get_string('totem.cluster_name'))"
C = """
from ctypes import *
library, handle = CDLL("{root}/libais/lib/libais.so.1"), c_uint64()
version = (c_ubyte * 3)(ord("B"), 1, 1)
print("lab" if library.saClmInitialize(byref(handle), None, byref(version)) == 1 else "refused")
"""


@pytest.fixture
def node(new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    made = new_cluster("a")[1]
    script = PRIVATE.format(folder=Path(FORCE_FILE).parent, file=FORCE_FILE)
    command = ["sh", "-c", script, "sh", *made.command()]
    monkeypatch.setattr(made, "command", lambda: command)
    yield made
    if made.running:
        made.stop()  # A clean stop removes the sockets in /tmp.


def from_another_network(node: Node, *arguments: str) -> str:
    """Run a command in the daemon's mount namespace and the test's network namespace."""
    command = ["nsenter", f"--mount=/proc/{node.pid}/ns/mnt", f"--wd={ROOT}", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    return done.stdout + done.stderr


CLIENTS: dict[str, Callable[[Node], str]] = {
    "Debian's libcmap": lambda node: from_another_network(node, "corosync-cmapctl", "totem.cluster_name"),
    "libais": lambda node: from_another_network(node, sys.executable, "-c", PYTHON),
    "libais.so": lambda node: from_another_network(node, sys.executable, "-c", C.format(root=ROOT)),
    "beside it": lambda node: node.run([sys.executable, "-c", PYTHON]),
}


def test_programs_connect_through_paths(node: Node) -> None:
    need("s")  # for its corosync-cmapctl
    for end in (node.kill, node.stop):  # The second start finds stale sockets.
        node.start()
        node.run([sys.executable, "-c", PYTHON])
        answers = {name: ask(node) for name, ask in CLIENTS.items()}
        assert all("lab" in answer for answer in answers.values()), answers
        end()
    assert not [folder for folder in DIRECTORIES if Path(folder, "cmap").exists()]
