"""A full disk blocks durable changes only, and `aisctl state` reports the reason."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import TOTEM, Settings
from tests.harness.disk import made_disk
from tests.harness.node import TIMEOUT, Node
from tests.harness.outage import CONFIGURATION, NAME, connect
from tests.harness.shared.cluster.state_command import state
from tests.harness.wait import wait_until

# A node of another test would copy the mount into its namespace and keep the device busy.
pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.needs("loop devices"),
    pytest.mark.alone,
]

MEGABYTE = bytes(1_000_000)
WRITES = 10
"""This many writes of a megabyte overflow the journal's first segment."""
DISK = 32 << 20
"""Size of the disk in bytes, which is enough for two segments."""


@pytest.fixture
def node(new_cluster: NewCluster, tmp_path: Path) -> Iterator[Node]:
    """Yield a single node whose state directory is a small disk, half filled by a file that can be deleted.
    """
    cluster = new_cluster("a", Settings(totem=dict(TOTEM), extra=CONFIGURATION))
    with made_disk(tmp_path, DISK) as device:
        subprocess.run(["mount", device, cluster[1].state_dir], check=True)
        try:
            (cluster[1].state_dir / "useless").write_bytes(16 * MEGABYTE)
            cluster.start()
            yield cluster[1]
        finally:
            cluster[1].close()
            subprocess.run(["umount", cluster[1].state_dir], check=True)


def test_full_disk_blocks_only_durable_changes(node: Node) -> None:
    with connect(node) as handle, handle.mapping(NAME) as durable, handle.mapping("in memory") as other:

        def write() -> None:
            for number in range(WRITES):
                durable["a"] = MEGABYTE[number:]

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        try:
            wait_until(lambda: state(node)[0] == 1, TIMEOUT, "the disk is full")
            assert "No space left on device" in state(node)[1]
            with connect(node) as second, second.mapping("in memory") as still:
                still["a"] = b"1"
            assert writer.is_alive()
            assert "writable again" not in node.log.text(0)
        finally:
            (node.state_dir / "useless").unlink()  # otherwise closing the handle would wait for the writer
        writer.join(TIMEOUT)
        assert not writer.is_alive()
        assert (len(durable["a"]), other["a"]) == (len(MEGABYTE) - WRITES + 1, b"1")
        assert state(node) == (0, "Durable state is available.\n")
