"""Tests followers, separation, failback, disabled services and the renaming of a node on real nodes."""

from __future__ import annotations

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0

PROGRAM = """#!/bin/sh
cd "$(dirname "$0")"
[ -e "broken-$1-$SA_AMF_NODE" ] && exit 1
echo "$SA_AMF_NODE" >> "starts-$1"
exec sleep 600
"""


class Services:
    """A cluster whose services each note the nodes on which they start."""

    def __init__(self, cluster: Cluster, directory: Path, services: dict[str, list[str]]) -> None:
        self.cluster, self.directory = cluster, directory
        program = directory / "program"
        program.write_text(PROGRAM)
        program.chmod(0o755)
        text = ""
        for name, lines in services.items():
            (directory / f"starts-{name}").touch()
            text += "\n".join([f"service {name} {{", f"run = {program} {name}", *lines, "}\n"])
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(text)

    def starts(self, service: str) -> list[str]:
        return (self.directory / f"starts-{service}").read_text().split()

    def wait_for(self, service: str, *nodes: str) -> None:
        """Wait until the service has been started on exactly these nodes, in this order."""
        wait_until(lambda: self.starts(service) == [*nodes], TIMEOUT, lambda: self.logs(service))

    def logs(self, service: str) -> str:
        logs = (f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.cluster.nodes.values())
        return "\n".join([f"{service} started on {self.starts(service)}", *logs])

    def service(self, *arguments: str) -> str:
        return self.cluster[2].run([AISCTL, "service", *arguments], TIMEOUT)

    def rename(self, old: str, new: str) -> None:
        for node in self.cluster.nodes.values():
            for file in (node.configuration, node.directory / "amf.conf"):
                text = file.read_text().replace(f"name: {old}", f"name: {new}")
                file.write_text(text.replace(f"nodes = {old}", f"nodes = {new}"))


@contextmanager
def started(directory: Path, **services: list[str]) -> Iterator[Services]:
    need("aaa")
    # The long token timeout gives a long lease, within which a daemon restarts even on a loaded machine.
    with Cluster("aaa", directory, Settings(totem={"token": 8000, "token_coefficient": 0})) as cluster:
        env = Services(cluster, directory, services)
        cluster.start()
        yield env


def test_followers_separation_failback_and_disabled_services(tmp_path: Path) -> None:
    both = "nodes = node1 node2"
    for name in ("app-node1", "extra-node2"):
        (tmp_path / f"broken-{name}").touch()
    with started(
        tmp_path,
        db=[both],
        app=["with = db", "after = db"],
        extra=["with = db", "optional = yes"],
        dns1=[both, "failback = 500ms"],
        dns2=[both, "apart = dns1"],
        off=["enabled = no"],
    ) as env:
        env.wait_for("app", "node2")
        env.wait_for("db", "node1", "node2")
        env.wait_for("dns2", "node2")
        env.service("stop", "dns1/node1")
        env.wait_for("dns1", "node1", "node2")
        env.wait_for("dns2", "node2", "node1")
        env.service("start", "dns1/node1")
        env.wait_for("dns1", "node1", "node2", "node1")
        env.wait_for("dns2", "node2", "node1", "node2")
        env.cluster[2].log.wait_for(r"dns1 on node1: active \(was node2: failback\)", TIMEOUT)
        assert (env.starts("db"), env.starts("off")) == (["node1", "node2"], [])


@pytest.mark.tier("all")
def test_renaming_the_active_node_restarts_nothing(tmp_path: Path) -> None:
    with started(tmp_path, web=["nodes = node1 node2"]) as env:
        nodes = env.cluster.nodes
        nodes[2].log.wait_for("web on node2: standby", TIMEOUT)
        env.rename("node1", "first")
        nodes[2].run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"], TIMEOUT)
        wait_until(lambda: "first (first choice): active" in env.service("why", "web"), TIMEOUT, "a new name")
        env.rename("first", "other")
        for node in nodes.values():
            node.signal(signal.SIGRTMIN)
            node.wait()
            node.start()
            env.cluster.wait_formed()
        wait_until(lambda: "other (first choice): active" in env.service("why", "web"), TIMEOUT, "a new name")
        env.service("move", "web", "node2")
        env.wait_for("web", "node1", "node2")
