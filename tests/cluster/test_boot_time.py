"""A real node that boots a minute after the others is not fenced."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from aisexec.config.types.failover_time import BOOT_TIME_MS
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.node import TIMEOUT, Node
from tests.harness.wait import wait_until

LATE = 60.0


def status(node: Node) -> str:
    command = node.popen([Path(sys.executable).with_name("aisctl"), "status"])
    return " ".join(command.communicate(timeout=TIMEOUT)[0].split())


def time_waited(node: Node) -> float:
    left = re.search(r"node3 to boot, or else its fencing in ([\d.]+) s", status(node))
    return BOOT_TIME_MS / 1000 - float(left[1]) if left else 0.0


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
def test_server_that_boots_a_minute_late_is_not_fenced(tmp_path: Path) -> None:
    need("aaa")
    fence = Fence(tmp_path)
    settings = Settings(totem={"token": 1000, "token_coefficient": 0}, quorum={}, extra=fence.section)
    with Cluster("aaa", tmp_path, settings) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text("service job {\n    run = /bin/sleep 600\n}\n")
        first = cluster[1]
        first.start()
        cluster[2].start()
        wait_until(lambda: time_waited(first) > LATE, LATE + TIMEOUT, lambda: status(first), poll=5.0)
        assert "aisctl node fence node3" in status(first)
        assert "job on node1: active" not in first.log.text(0)
        cluster.start()
        first.log.wait_for("job on node1: active", TIMEOUT)
        assert fence.off == []
