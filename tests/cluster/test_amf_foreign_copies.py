"""A disk from fstab and an address from the network configuration on the standby, with real nodes."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import made_disk
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


def pair(directory):
    need("aa")
    settings = Settings(totem={"token": 3000, "token_coefficient": 0}, quorum={"two_node": 1})
    return closing(Cluster("aa", directory, settings))


def configure(cluster, steps):
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(f"service db {{\n {steps}\n nodes = node1 node2\n}}\n")


def wait(cluster, condition):
    nodes = cluster.nodes.values()
    wait_until(condition, TIMEOUT, lambda: "\n".join(node.log.text(0)[-3000:] for node in nodes))


def wait_for_log(cluster, number, text):
    wait(cluster, lambda: text in cluster.nodes[number].log.text(0))


def why(cluster):
    output = cluster.nodes[1].run([sys.executable, "-m", "aisexec_tools.aisctl", "service", "why", "db"])
    return " ".join(output.split())


def has_mount(node, place):
    return f" {place} " in Path(f"/proc/{node.pid}/mountinfo").read_text()


@pytest.mark.sandboxed
@pytest.mark.needs("loop devices")
def test_disk_from_fstab_is_unmounted_and_a_later_mount_is_reported(tmp_path):
    place = tmp_path / "place"
    place.mkdir()
    with made_disk(tmp_path) as device, pair(tmp_path) as cluster:
        active, standby = cluster.nodes.values()
        configure(cluster, f"mount = {device} {place}")
        cluster.start()
        wait_for_log(cluster, 1, "db on node1: active")
        standby.stop()
        # A node begins with a private copy of this process's mounts.
        subprocess.run(["mount", device, place], check=True)
        try:
            standby.start()
        finally:
            subprocess.run(["umount", place], check=True)
        wait_for_log(cluster, 2, f"Unmounted {device}")
        assert not has_mount(standby, place)
        wait(cluster, lambda: "outside cluster control" not in why(cluster))

        on_standby = ["nsenter", "--mount", f"--target={standby.pid}"]
        subprocess.run([*on_standby, "mount", device, place], check=True)
        wait(cluster, lambda: standby.log.text(0).count("Found outside cluster control") == 2)
        wait(cluster, lambda: f"On node2, {device} is mounted on {place} outside" in why(cluster))
        assert "noauto in /etc/fstab on node2" in why(cluster)
        subprocess.run([*on_standby, "umount", place], check=True)
        wait(cluster, lambda: "outside cluster control" not in why(cluster))
        assert has_mount(active, place)
        assert active.log.text(0).count("db on node1: active") == 1


def test_address_on_the_standby_is_reported_unless_it_is_on_loopback(tmp_path):
    with pair(tmp_path) as cluster:
        standby = cluster.nodes[2]
        address, balanced = (f"{cluster.network.subnets[0]}.{number}" for number in (100, 101))
        configure(cluster, f"address = {balanced}/24\n address = {address}/24")
        cluster.start()
        wait_for_log(cluster, 1, "db on node1: active")
        # If the standby answered the announcements of the start, the active node would see a conflict first.
        subprocess.run(standby.host.enter(["sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=8"]), check=True)
        standby.host.ip("address", "add", f"{balanced}/32", "dev", "lo")
        standby.host.ip("address", "add", f"{address}/32", "dev", "eth0")
        wait_for_log(cluster, 2, "Found outside cluster control")
        wait(cluster, lambda: f"On node2, {address} is configured on eth0 outside" in why(cluster))
        assert "from the network configuration on node2" in why(cluster)
        standby.host.ip("address", "delete", f"{address}/32", "dev", "eth0")
        wait(cluster, lambda: "outside cluster control" not in why(cluster))
