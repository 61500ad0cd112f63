"""Checks what the daemon writes to its watchdog device, a FIFO here, when it exits."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings

pytestmark = pytest.mark.tier("ci")


def written(reader: int) -> bytes:
    try:
        return os.read(reader, 100)
    except BlockingIOError:
        return b""


def test_only_a_clean_stop_disarms_the_watchdog(new_cluster: NewCluster, tmp_path: Path) -> None:
    device = tmp_path / "watchdog"
    os.mkfifo(device)
    reader = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
    cluster = new_cluster("a", Settings(extra=f"resources {{\n    watchdog_device: {device}\n}}\n"))
    node = cluster[1]
    cluster.start()
    node.log.wait_for(rf"Watchdog {device} is now being tickled by aisexec\.", 20)
    assert node.stop() == 0
    assert written(reader) == b"V"
    cluster.start()
    node.kill()
    assert written(reader) == b""

    # With an invalid configuration, the daemon never opens the device.
    good = node.configuration.read_text()
    node.configuration.write_text(good.replace("transport: udpu", "transport: pigeons"))
    mark = node.log.mark()
    failed = node.popen([*node.command()])
    assert failed.wait(20) != 0
    assert "tickled" not in node.log.text(mark)
    assert written(reader) == b""
    os.close(reader)
