"""Tests a real node whose state directory is on a disk that hangs or fills up."""

import os
import re
import signal
import subprocess
from contextlib import suppress
from unittest.mock import ANY

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import made_disk
from tests.harness.shared.cluster.state_disk import TIMEOUT, frozen, status
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.sandboxed,
    pytest.mark.needs("loop devices"),
]

SERVICE = "service web {\n    run = /bin/sleep 100000\n    nodes = node1 node2 node3\n}\n"


@pytest.fixture
def device(tmp_path):
    with made_disk(tmp_path) as made:
        yield made


@pytest.fixture
def cluster(tmp_path, device):
    """Yield three nodes. Node 1 runs a service, and has its state directory on `device`."""
    need("aaa")
    made = Cluster("aaa", tmp_path, Settings(totem={"token": 1000, "token_coefficient": 0}))
    for node in made.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE)
    subprocess.run(["mount", device, made[1].state_dir], check=True)
    try:
        made.start()
        wait_for_summary(made, "healthy")
        yield made
    finally:
        made.close()
        subprocess.run(["umount", "--lazy", made[1].state_dir], check=True)


def wait_for_summary(cluster, summary):
    for node in cluster.nodes.values():
        wait_until(lambda n=node: status(n)["summary"] == summary, TIMEOUT, lambda n=node: str(status(n)))


def test_hanging_disk_is_named_and_holds_up_no_membership_change(cluster, device):
    node = cluster[1]
    (service,) = status(node)["services"]
    assert service["active"] == ["node1"]
    with frozen(node.state_dir, device):
        node.signal(signal.SIGUSR2)  # the flight recorder is dumped to the same disk
        assert cluster[3].stop() == 0
        cluster.wait_formed([1, 2])
        cluster[3].start()
        ring = cluster.wait_formed()
        node.log.wait_for("Cannot write to .*: the disk has not completed a write", TIMEOUT)
        wait_for_summary(cluster, "node1: disk hanging")
        assert str(node.state_dir) in status(cluster[3])["problems"][0]["next_step"]
    wait_for_summary(cluster, "healthy")
    # The service was degraded while node 3 was away, so the time of its state may have changed.
    assert status(node)["services"] == [service | {"since": ANY}]
    assert re.findall("web on node1: (.*)", node.log.text(0)) == ["active"]
    assert cluster.wait_formed() == ring
    assert node.log.text(0).count("Cannot write to") == node.log.text(0).count("writable again") == 1


def test_full_disk_is_named_until_space_is_freed(cluster):
    node = cluster[1]
    node.log.wait_for("The disk of .* is nearly full", TIMEOUT)  # it is too small for two segments
    ballast = node.state_dir / "ballast"
    with ballast.open("wb", buffering=0) as file:
        for size in 1 << 20, 1024, 1024:  # a sync returns the blocks that the file system had only reserved
            with suppress(OSError):
                while file.write(bytes(size)):
                    pass
            os.fsync(file.fileno())
    node.log.wait_for("Cannot write to .*: No space left on device", TIMEOUT)
    wait_for_summary(cluster, "node1: disk full")
    (problem,) = status(cluster[2])["problems"]
    assert problem["next_step"].startswith(f"Free space in {node.state_dir} on node1")
    notices = [(one["kind"], one["node"]) for one in status(cluster[2])["notices"]]
    assert ("disk_nearly_full", "node1") in notices
    ballast.unlink()
    wait_for_summary(cluster, "healthy")
    assert node.log.text(0).count("Cannot write to") == 1
