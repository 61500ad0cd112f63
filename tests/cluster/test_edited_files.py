"""Tests on real nodes what happens when a script replaces the key or edits the files on some of them."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import cast

import pytest

from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import KNET_TOKEN, Settings, encryption
from tests.harness.installed import InstalledSite
from tests.harness.node import AisexecNode, Node
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.timeout(300)]

TIMEOUT = 60.0


def call(node: Node, module: str, *words: str) -> tuple[int, str]:
    program = node.popen([sys.executable, "-m", f"aisexec_tools.{module}", *words], stderr=subprocess.STDOUT)
    output, _ = program.communicate(timeout=TIMEOUT)
    print(output)
    return program.returncode, output


def reload(node: Node) -> tuple[int, str]:
    return call(node, "corosync.cfgtool", "-R")


def status(node: Node) -> str:
    return call(node, "aisctl", "status")[1]


def give_key(key: bytes, *nodes: Node) -> None:
    for node in nodes:
        (node.directory / "authkey").touch(0o600)
        (node.directory / "authkey").write_bytes(key)


def with_own_key_files(new_cluster: NewCluster, directory: Path, mix: str, transport: str) -> Cluster:
    cluster = new_cluster(mix, Settings(transport, {"token": KNET_TOKEN, **encryption(directory)}))
    shared = directory / "authkey"
    for node in cluster.nodes.values():
        give_key(shared.read_bytes(), node)
        text = node.configuration.read_text()
        node.configuration.write_text(text.replace(str(shared), str(node.directory / "authkey")))
    return cluster


def test_key_changes_only_when_all_members_have_it(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = with_own_key_files(new_cluster, tmp_path, "aaa", "knet")
    ring = cluster.start()
    key = os.urandom(256)
    give_key(key, cluster[1], cluster[2])
    difference = "The key on node3 differs from the key on node1, node2."
    code, output = reload(cluster[1])
    assert code == 7
    assert difference in output
    (tmp_path / "services").write_text("service idle {\n run = /bin/sleep 600\n}\n")
    code, output = call(cluster[3], "aisctl", "config", "apply", "--yes", str(tmp_path / "services"))
    assert code == 1
    assert difference in output
    wait_until(lambda: "node2 has not loaded the changes" in status(cluster[3]), TIMEOUT, "the warning")

    give_key((tmp_path / "authkey").read_bytes(), cluster[1], cluster[2])
    assert reload(cluster[1])[0] == 0
    assert not any("switched to the new key" in node.log.text(0) for node in cluster.nodes.values())

    give_key(key, *cluster.nodes.values())
    code, output = reload(cluster[1])
    assert code == 0
    assert "not compared" not in output
    for node in cluster.nodes.values():
        node.log.wait_for("switched to the new key", TIMEOUT, 0)
    assert "has not loaded" not in status(cluster[3])
    assert cluster.wait_formed() == ring


def test_corosync_member_does_not_prevent_a_key_change(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = with_own_key_files(new_cluster, tmp_path, "as", "knet")
    cluster.start()
    give_key(os.urandom(256), *cluster.nodes.values())
    code, output = reload(cluster[1])
    assert code == 0
    assert "node2: warning: the key was not compared" in output


@pytest.mark.previous_release
@pytest.mark.executed
@pytest.mark.timeout(BUILD_TIMEOUT + 300)
def test_key_changes_beside_the_previous_release(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = with_own_key_files(new_cluster, tmp_path, "aa", "knet")
    cast(AisexecNode, cluster[2]).install(released())
    ring = cluster.start()
    for requester in cluster.nodes.values():
        marks = {node: node.log.mark() for node in cluster.nodes.values()}
        give_key(os.urandom(256), *marks)
        assert reload(requester)[0] == 0
        for node, mark in marks.items():
            node.log.wait_for("switched to the new key", TIMEOUT, mark)
    assert cluster.wait_formed() == ring


@pytest.mark.parametrize("transport", ["knet", "udpu"])
def test_status_names_the_key_of_a_node_that_is_locked_out(
    transport: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    cluster = with_own_key_files(new_cluster, tmp_path, "aa", transport)
    cluster.start()
    cluster[2].stop()
    if transport == "knet":
        give_key(os.urandom(256), cluster[1])
        assert "node2: warning: the key was not compared" in reload(cluster[1])[1]
    else:
        give_key(os.urandom(256), cluster[2])
    assert "another key" not in status(cluster[1])
    cluster[2].start()
    for node in cluster.nodes.values():
        wait_until(lambda node=node: "another key" in status(node), TIMEOUT, "the key in the status")
        assert "firewall" not in status(node)


def test_systemctl_reload_fails_until_the_files_are_in_use(tmp_path: Path) -> None:
    with InstalledSite(tmp_path, ["alpha"]) as site:
        alpha = site.machines["alpha"]
        alpha.shell(f"aisctl init alpha={alpha.address}; systemctl start corosync; systemctl reload corosync")
        alpha.write("/etc/corosync/amf.conf", "service idle {\n run = /bin/sleep 600\n}\n")
        alpha.shell("head -c 256 /dev/urandom >/etc/corosync/authkey")
        code, output = alpha.call("systemctl reload corosync")
        assert code != 0
        assert "/etc/corosync/amf.conf, /etc/corosync/authkey" in output
        assert "corosync-cfgtool -R" in output
        assert "No services are configured" in alpha.call("aisctl status")[1]
        alpha.shell("corosync-cfgtool -R; systemctl reload corosync")


def test_applying_amf_conf_in_its_place_hides_it(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = with_own_key_files(new_cluster, tmp_path, "a", "knet")
    cluster.start()
    path = cluster[1].configuration.with_name("amf.conf")
    path.write_text("service idle {\n run = /bin/sleep 600\n check = /bin/true hunter2\n}\n")
    path.chmod(0o644)
    assert call(cluster[1], "aisctl", "config", "apply", "--yes", str(path))[0] == 0
    assert path.stat().st_mode & 0o777 == 0o640
