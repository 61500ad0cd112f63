"""The cost of aisexec-exporter on a node with very many clients and groups."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.overload import Greedy, Probe

pytestmark = [pytest.mark.alone, pytest.mark.tier("all"), pytest.mark.timeout(300), pytest.mark.executed]

CLIENTS, GROUPS = 1000, 5000
RING_SIZE = 16384
SCRAPE_MAX = 0.05
"""Limit for the median scrape time in seconds."""
TIMES_QUIET = 5
SCRAPE = """
import sys, time, urllib.request as web
times = []
for _ in range(41):
    began = time.perf_counter()
    text = web.urlopen("http://127.0.0.1:9674/metrics", timeout=10).read().decode()
    times.append(time.perf_counter() - began)
    time.sleep(0.25)
assert "\\naisexec_up 1.0\\n" in text and "\\naisexec_cpg_groups " in text, text
[clients] = [line for line in text.splitlines() if 'service="cpg"' in line and "connections" in line]
print(sorted(times)[20], max(times), clients.split()[1])
"""


def test_scrape_is_fast_and_does_not_delay_clients(tmp_path: Path) -> None:
    need("aa")
    with Cluster("aa", tmp_path, Settings(transport="knet", system={"sched_rr": False})) as cluster:
        cluster.start()
        node = cluster[1]
        crowds = [Greedy(node, "connections", CLIENTS, RING_SIZE, "near")]
        crowds += [
            Greedy(cluster[2], "connections", 1000, RING_SIZE, f"far{number}.")
            for number in range((GROUPS - CLIENTS) // 1000)
        ]
        probe = Probe(node, "quiet")
        quiet = probe.measure(300)
        command = [sys.executable, "-m", "aisexec_tools.monitoring.exporter.command", "--state-dir", tmp_path]
        exporter = node.popen(command)
        assert exporter.stdout is not None
        exporter.stdout.readline()
        reading = probe.measure(300)
        median, worst, clients = map(float, node.run([sys.executable, "-c", SCRAPE], 120).split())
        scraped = probe.measure(300)
        print(f"\nscrape: median {median * 1000:.1f} ms, worst {worst * 1000:.1f} ms")
        print(f"before: {quiet}\nat its start: {reading}\nmeanwhile: {scraped}")
        assert clients > 900
        assert median < SCRAPE_MAX
        assert scraped.mcast.median < max(0.01, TIMES_QUIET * quiet.mcast.median)
