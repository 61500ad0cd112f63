"""Checks that one client can have very many cmap keys or zero-copy buffers without slowing down."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness import process

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone, pytest.mark.executed]

MB = 1024 * 1024
SLOWER = 3
"""The factor by which the last calls may be slower than the first, on a busy machine."""


@pytest.mark.parametrize(
    ("what", "memory"),
    [
        pytest.param(["keys", "30000"], 12 * MB, id="keys"),
        pytest.param(["keys", "120000"], 40 * MB, id="more keys", marks=pytest.mark.tier("all")),
        pytest.param(["buffers", "2000", "10000"], 4 * MB, id="buffers"),
    ],
)
def test_call_time_and_memory_stay_bounded(new_cluster: NewCluster, what: list[str], memory: int) -> None:
    cluster = new_cluster("a")
    cluster.start()
    node = cluster[1]
    before, files = process.resident_bytes(node.pid), set(Path("/dev/shm").glob("corosync_zerocopy-*"))
    output = node.run([sys.executable, "-m", "tests.harness.many_objects", *what], 120)
    grown = process.resident_bytes(node.pid) - before
    assert output.startswith("all "), output
    _, first, last = output.split()
    print(f"\n{what}: {first} us a call in the beginning, {last} us in the end, {grown / MB:.0f} MB")
    assert int(last) < SLOWER * int(first)
    assert grown < memory
    assert set(Path("/dev/shm").glob("corosync_zerocopy-*")) <= files
