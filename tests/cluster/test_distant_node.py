"""The time of a write on real nodes, of which one is far away."""

from __future__ import annotations

import time
from statistics import median

import pytest

import libais
from tests.harness import released
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.lines import Lines
from tests.harness.slow_sync import SlowSync

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(released.BUILD_TIMEOUT + 300)]

ROUND_TRIP = 0.01
FSYNC = 0.002
PUTS = 200
CONSTANT_WAITS = "7938e3f2"
"""Release 1.9.0, in which the token waits for a disk for as long as on a LAN."""


def seconds_per_put(cluster, disk):
    disk.attach(*cluster.nodes.values())
    times = []
    with Lines(cluster.network) as lines:
        lines.set(3, delay=ROUND_TRIP / 2)
        cluster.start()
        syncs_before = disk.calls
        with inside(cluster[1]), libais.connect(timeout=60) as connection:
            for _ in range(PUTS):
                began = time.monotonic()
                connection.kv.put("key", "value")
                times.append(time.monotonic() - began)
        for node in cluster.nodes.values():
            node.kill()
    assert disk.calls - syncs_before >= 2 * PUTS
    return median(times)


def test_put_saves_a_rotation(new_cluster, tmp_path):
    disk = SlowSync(tmp_path / "disk", FSYNC)
    checkout = released.released(CONSTANT_WAITS, optimise=True)
    before = seconds_per_put(new_cluster("aaa", Settings("knet", checkout=checkout)), disk)
    now = seconds_per_put(new_cluster("aaa", Settings("knet")), disk)
    print(f"A put takes {1000 * now:.1f} ms, and {1000 * before:.1f} ms with 1.9.0.")
    assert now <= 0.7 * before
