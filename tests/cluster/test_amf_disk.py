"""Tests a service that mounts a shared disk, on three real nodes."""

from __future__ import annotations

import errno
import os
import signal
import sys
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.disk import is_free, made_disk
from tests.harness.power import lose_power
from tests.harness.service_cluster import ServiceCluster
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.sandboxed,
    pytest.mark.needs("loop devices"),
]

TIMEOUT = 40.0

SERVICE = """
service db {
    mount = DEVICE PLACE
    stop = 2s
    run = /bin/sh -c "while echo $SA_AMF_NODE >>log && sync log; do sleep 0.02; done"
    directory = PLACE
    run = /bin/sleep 100000
    cleanup = /bin/sh -c "echo $SA_AMF_NODE >>GONE"
    nodes = node1 node2 node3
}
service reader {
    run = /bin/sh -c "cd PLACE && exec sleep 100000"
    with = db
    after = db
}
"""


class DiskCluster(ServiceCluster):
    def __init__(self, directory: Path, device: str) -> None:
        self.place, self.gone = directory / "place", directory / "gone"
        self.place.mkdir()
        self.device = device
        text = SERVICE.replace("DEVICE", device).replace("PLACE", str(self.place))
        super().__init__(directory, text.replace("GONE", str(self.gone)))

    def writers(self) -> list[str]:
        """Return the sequence of nodes that wrote to the disk, read where it is mounted."""
        for node in self.cluster.nodes.values():
            log = Path(f"/proc/{node.pid}/root{self.place}/log") if node.running else self.place / "log"
            try:
                return [name for name, _ in groupby(log.read_text().split())]
            except OSError as error:
                # The node may unmount the disk at any moment, and shuts it down if that takes too long.
                if error.errno not in (errno.ENOENT, errno.EIO):
                    raise
        return []

    def wait_for(self, *writers: str) -> None:
        wait_until(lambda: self.writers() == [*writers], TIMEOUT, lambda: f"{self.writers()}\n{self.logs()}")

    def aisctl(self, nodeid: int, *arguments: str) -> str:
        return self.cluster.nodes[nodeid].run([sys.executable, "-m", "aisexec_tools.aisctl", *arguments])

    def confirm_off(self, lost: int, at: int) -> None:
        """Wait until nothing but an operator holds the service up, and then confirm the lost node off."""
        text = f"It is not running. Its start waits for an operator, because node{lost} may still have"
        wait_until(lambda: text in self.aisctl(at, "service", "why", "db"), TIMEOUT, self.logs)
        assert not self.writers()
        assert "counts as powered off" in self.aisctl(at, "node", "confirm-off", "--yes", f"node{lost}")


@pytest.fixture
def env(tmp_path: Path) -> Iterator[DiskCluster]:
    need("aaa")
    with made_disk(tmp_path) as device:
        env = DiskCluster(tmp_path, device)
        try:
            env.cluster.start()
            env.wait_for("node1")
            yield env
        finally:
            env.cluster.close()


def test_mount_follows_the_service(env: DiskCluster) -> None:
    """After a move, a partition and a killed daemon, the next node finds all earlier writes."""
    nodes = env.cluster.nodes
    env.aisctl(3, "service", "move", "db", "node2")
    env.wait_for("node1", "node2")
    assert env.gone.read_text().split() == ["node1"]
    env.cluster.network.unplug(2)
    wait_until(lambda: env.gone.read_text().split() == ["node1", "node2"], TIMEOUT, env.logs)
    env.confirm_off(2, at=1)
    env.wait_for("node1", "node2", "node1")
    env.cluster.network.plug_in(2)
    env.cluster.wait_formed()
    os.kill(nodes[1].pid, signal.SIGKILL)
    nodes[1].wait()
    wait_until(lambda: env.gone.read_text().split() == ["node1", "node2", "node1"], TIMEOUT, env.logs)
    env.confirm_off(1, at=3)
    wait_until(lambda: len(env.writers()) == 4, TIMEOUT, env.logs)


def test_disk_of_a_lost_node_is_mounted_only_after_confirm_off(env: DiskCluster) -> None:
    assert "self_fence" in env.aisctl(3, "service", "why", "db")
    assert "No automatic failover: db mounts a disk" in env.aisctl(3, "config", "check", "--local")
    lose_power(env.cluster, env.cluster.nodes[1])
    wait_until(lambda: is_free(env.device), TIMEOUT, "the lost node's mount is gone")
    env.confirm_off(1, at=3)
    assert env.cluster.nodes[2].log.text(0).count("Not starting db: node1 may still have its disk") == 1
    env.wait_for("node1", "node2")
