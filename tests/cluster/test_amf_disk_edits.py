"""A real disk is mounted on one node when amf.conf moves it to another service, or names it in two."""

from __future__ import annotations

import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import made_disk
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.sandboxed,
    pytest.mark.needs("loop devices"),
]

TIMEOUT = 40.0


class Pair:
    """Two nodes, of which db prefers the first and web the second."""

    def __init__(self, cluster, device, place):
        self.cluster, self.device, self.place = cluster, device, place

    def write(self, *with_disk):
        text = ""
        for name, nodes in (("db", "node1 node2"), ("web", "node2 node1")):
            mount = f"mount = {self.device} {self.place}\n" * (name in with_disk)
            text += f"service {name} {{\nnodes = {nodes}\n{mount}run = /bin/sleep 60{len(name)}\n}}\n"
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(text)

    def aisctl(self, words):
        return self.cluster[1].run([sys.executable, "-m", "aisexec_tools.aisctl", *words.split()])

    def mounted_on(self):
        tables = {nodeid: Path(f"/proc/{node.pid}/mounts") for nodeid, node in self.cluster.nodes.items()}
        nodes = [nodeid for nodeid, table in tables.items() if f" {self.place} " in table.read_text()]
        assert len(nodes) < 2, "the disk is mounted twice"
        return nodes

    def wait(self, condition):
        wait_until(condition, TIMEOUT, lambda: self.aisctl("service why web") + self.cluster[2].log.text(0))


@contextmanager
def started(directory, *with_disk):
    need("aa")
    (place := directory / "place").mkdir()
    settings = Settings(totem={"token": 8000}, quorum={"two_node": 1})
    with made_disk(directory) as device, Cluster("aa", directory, settings) as cluster:
        pair = Pair(cluster, device, place)
        pair.write(*with_disk)
        cluster.start()
        pair.wait(pair.mounted_on)
        yield pair


@pytest.mark.tier("ci")
def test_disk_in_two_services_is_mounted_on_one_node(tmp_path):
    with started(tmp_path, "db", "web") as pair:
        (holder,) = pair.mounted_on()
        winner, loser = ("db", "web") if holder == 1 else ("web", "db")
        reason = f"{winner} uses {pair.device} on node{holder}"
        pair.wait(lambda: pair.mounted_on() and reason in pair.aisctl(f"service why {loser}"))
        pair.aisctl(f"service stop {winner}")
        pair.wait(lambda: pair.mounted_on() == [3 - holder])


@pytest.mark.tier("ci")
def test_moved_mount_waits_until_its_old_service_has_unmounted_it(tmp_path):
    with started(tmp_path, "db") as pair:
        for name in ("db", "web"):
            pair.aisctl(f"service start {name}")
        pair.aisctl("maintenance on --service db")
        pair.write("web")
        pair.cluster[1].run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
        pair.wait(lambda: pair.mounted_on() and "maintenance" in pair.aisctl("service why web"))
        assert pair.mounted_on() == [1]
        pair.aisctl("maintenance off --service db")
        pair.wait(lambda: pair.mounted_on() == [2])
