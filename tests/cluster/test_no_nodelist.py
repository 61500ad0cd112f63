"""Tests real nodes that have no nodelist: IPv6, udpu, the tools, a reload, and a takeover."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import encryption, section
from tests.harness.node import TIMEOUT, Node
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

BIN = Path(sys.executable).parent


def configure(cluster: Cluster, totem: dict[str, object], interface: str) -> None:
    for node in cluster.nodes.values():
        keys = {"token": 1000, "nodeid": node.nodeid, **totem}
        node.configuration.write_text(
            section("totem", keys, f"interface {{\n{interface}\n}}")
            + section("quorum", {"provider": "corosync_votequorum", "expected_votes": len(cluster.nodes)})
            + section("system", {"state_dir": node.state_dir})
            + section("logging", {"logoutput": "file", "logfile": node.log.path})
        )


def run(node: Node, program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = node.host.enter([str(BIN / program), *arguments])
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def test_ipv6_nodes_find_each_other_by_multicast(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aa")
    for node in cluster.nodes.values():
        node.host.ip("address", "add", f"fd00:77::{node.nodeid}/64", "dev", "eth0", "nodad")
    configure(cluster, {"secauth": "off"}, "bindnetaddr: fd00:77::\nmcastaddr: ff05::1")
    cluster.start()
    first = cluster[1]
    assert "Node 2 at fd00:77::2 joined the ring." in first.log.text()
    assert "fd00:77::2" in run(first, "corosync-quorumtool", "-l", "-i").stdout
    assert "2:\tconnected" in run(first, "corosync-cfgtool", "-s").stdout
    assert run(first, "corosync-cfgtool", "-R").returncode == 0, first.log.text()
    status = run(first, "aisctl", "status")
    assert (status.returncode, "fd00:77::2" in status.stdout) == (0, True), status
    cluster[2].stop()
    first.log.wait_for("Node 2 at fd00:77::2 left the ring", TIMEOUT)


@pytest.mark.tier("all")
def test_udpu_members_take_a_lock_only_after_confirm_off(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("aaa")
    members = "".join(section("member", {"memberaddr": node.host.address}) for node in cluster.nodes.values())
    configure(cluster, {"transport": "udpu", **encryption(tmp_path)}, f"bindnetaddr: 10.77.0.0\n{members}")
    cluster.start()
    first, lost, marks = cluster[1], cluster[3], [tmp_path / "old", tmp_path / "new"]

    def run_locked(node: Node, mark: Path) -> None:
        node.popen([BIN / "aisctl", "lock", "run", "job", "--", "sh", "-c", f"touch {mark}; exec sleep 100"])

    run_locked(lost, marks[0])
    wait_until(marks[0].exists, TIMEOUT, "the first holder runs")
    run_locked(first, marks[1])
    lost.kill()
    cluster.wait_formed([1, 2])

    def waiting_for() -> str:
        return run(first, "corosync-cmapctl", "-g", "runtime.aisexec.waiting_for").stdout

    wait_until(lambda: lost.host.address in waiting_for(), TIMEOUT, waiting_for)
    # This wait outlasts the lease of 3.2 s, after which a cluster with a nodelist would take over.
    assert run(cluster[2], "aisctl", "lock", "run", "--timeout", "5", "job", "--", "true").returncode == 75
    assert not marks[1].exists()
    confirmed = run(first, "aisctl", "node", "confirm-off", "--yes", lost.host.address)
    assert confirmed.returncode == 0, confirmed
    wait_until(marks[1].exists, TIMEOUT, first.log.text)
