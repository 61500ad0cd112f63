"""Checks that under overload by clients, memory stays bounded and other clients are served.

docs/reference/limits.md states the limits. The latency bounds are wide, because the tests run on busy
machines. They distinguish waiting for the next token from waiting for the greedy client's whole backlog.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_ipc.limits import EVENT_QUEUE_BYTES_MAX
from tests.conftest import need
from tests.harness import process
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import Node
from tests.harness.overload import Greedy, Latency, Probe, counters
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone, pytest.mark.executed]

MB = 1024 * 1024
TIMEOUT = 60.0
SLACK = 24 * MB
"""The allowance for unrelated changes in memory use, in bytes."""

MEDIAN_MAX, P99_MAX = 0.1, 0.9
"""Latency limits of a multicast, in seconds. A full send queue would cause about 0.25 and 3."""
TIMES_QUIET = 40
QUERY_MEDIAN_MAX = 0.05

CONNECTIONS = 1000
MEMORY_PER_CONNECTION = 40 * 1024
"""The daemon's private memory for each connection, in bytes. The rings are shared memory and not counted."""
RING_SIZE = 0x100000
SMALL_RING_SIZE = 16384
SHARED_PER_CONNECTION = 3.2 * MB

GROUPS = 5000
PROGRAMS = 4


@pytest.fixture(scope="module")
def ring(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Provide two nodes without real-time priority, so that they share the CPUs with their clients."""
    need("aa")
    settings = Settings(system={"sched_rr": False})
    with Cluster("aa", tmp_path_factory.mktemp("ring"), settings) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def node(ring: Cluster) -> Iterator[Node]:
    yield ring[1]
    for each in ring.nodes.values():
        each.end_programs()
    wait_until(lambda: process.shared_memory_of(ring[1].pid) == [], TIMEOUT, "all clients are gone")


def check(what: str, quiet: Latency, busy: Latency) -> None:
    """Assert that the latency under load is within the limits."""
    print(f"\n{what}\n    before: {quiet}\n    meanwhile: {busy}")
    assert busy.mcast.median < max(MEDIAN_MAX, TIMES_QUIET * quiet.mcast.median), busy
    assert busy.mcast.p99 < max(bound(P99_MAX), TIMES_QUIET * quiet.mcast.p99), busy
    assert busy.query.median < max(QUERY_MEDIAN_MAX, TIMES_QUIET * quiet.query.median), busy


def check_during(what: str, probe: Probe, quiet: Latency, greedy: Greedy, counter: str, least: int) -> None:
    """Check the latency until the client's counter exceeds `least`. A stall can outlast one measurement."""

    def was_loaded() -> bool:
        busy = probe.measure()
        counted = greedy.counted()
        check(f"{what}: {counted}", quiet, busy)
        return counted.get(counter, 0) > least

    wait_until(was_loaded, TIMEOUT, f"more than {least} {counter}", poll=0)
    greedy.end()


@pytest.mark.tier("all")
@pytest.mark.parametrize("size", [64, 1400, 200_000])
def test_flood_of_multicasts(node: Node, size: int) -> None:
    """The backlog stays in the flooding client's ring, and that client gets TRY_AGAIN."""
    probe = Probe(node, "quiet")
    quiet = probe.measure()
    resident = process.resident_bytes(node.pid)
    put_off = counters(node).get("stats.ipcs.global.put_off", 0)
    greedy = Greedy(node, "mcasts", size)
    busy = probe.measure()
    now = counters(node)
    counted = greedy.end()
    check(f"flood of multicasts of {size} bytes: {counted}", quiet, busy)
    assert counted["sent"] > 100
    assert process.resident_bytes(node.pid) - resident < SLACK
    # A Python client cannot send short messages faster than the daemon reads them.
    if size >= RING_SIZE // 8:
        assert now["stats.ipcs.global.put_off"] > put_off
        assert counted["try_again"] > 0


@pytest.mark.parametrize("kind", ["local", "iteration"])
def test_flood_of_queries(node: Node, kind: str) -> None:
    probe = Probe(node, "quiet")
    quiet = probe.measure()
    resident = process.resident_bytes(node.pid)
    check_during(f"flood of queries ({kind})", probe, quiet, Greedy(node, "queries", kind), "answered", 1000)
    assert process.resident_bytes(node.pid) - resident < SLACK


def test_never_reading_client(node: Node) -> None:
    """The client is disconnected when its queue is full, and the next one reuses the memory."""
    probe = Probe(node, "quiet")
    quiet = probe.measure()
    mark, resident = node.log.mark(), process.resident_bytes(node.pid)
    cause = "stats.ipcs.global.cut_off.does_not_read_events"
    before = counters(node).get(cause, 0)
    highest, measured = 0, [quiet]
    end = time.monotonic() + TIMEOUT
    for _ in range(2):
        greedy = Greedy(node, "unread", 200_000)
        while f"pid {greedy.process.pid}" not in node.log.text(mark):
            assert time.monotonic() < end, f"not cut off; {node.log.text(mark)}"
            highest = max(highest, process.resident_bytes(node.pid))
            measured.append(probe.measure(10))
        greedy.wait_closed()
    growth = highest - resident
    busy = max(measured, key=lambda latency: latency.mcast.median)
    check(f"never reads, until cut off; memory grew by {growth / MB:.0f} MB", quiet, busy)
    lines = [line for line in node.log.text(mark).splitlines() if "does not read events" in line]
    assert len(lines) == 2
    assert counters(node)[cause] == before + 2
    assert EVENT_QUEUE_BYTES_MAX / 4 < growth < EVENT_QUEUE_BYTES_MAX + SLACK


def test_connecting_and_going_again_and_again(node: Node) -> None:
    probe = Probe(node, "quiet")
    quiet = probe.measure()
    check_during("connection churn", probe, quiet, Greedy(node, "churn"), "connected", 20)


def available_bytes() -> int:
    """Return the machine's available memory."""
    for line in Path("/proc/meminfo").read_text().splitlines():
        if line.startswith("MemAvailable:"):
            return int(line.split()[1]) * 1024
    raise AssertionError("no MemAvailable in /proc/meminfo")


@pytest.mark.tier("all")
def test_thousand_connections(node: Node) -> None:
    """The clients connect, stay and die together. They use full-size rings if memory allows."""
    size = RING_SIZE if available_bytes() > 2 * CONNECTIONS * SHARED_PER_CONNECTION else SMALL_RING_SIZE
    probe = Probe(node, "quiet")
    quiet = probe.measure()
    resident = process.resident_bytes(node.pid)
    descriptors = process.descriptors(node.pid)
    greedy = Greedy(node, "connections", CONNECTIONS, size, wait=False)
    coming = probe.measure(200)
    greedy.wait_ready()
    growth = process.resident_bytes(node.pid) - resident
    assert process.descriptors(node.pid) - descriptors == pytest.approx(CONNECTIONS, abs=2)
    staying = probe.measure()
    greedy.process.kill()
    dying = probe.measure(200)
    wait_until(lambda: process.descriptors(node.pid) <= descriptors, TIMEOUT, "all closed")
    check(f"{CONNECTIONS} connect, {growth / CONNECTIONS / 1024:.0f} KB each", quiet, coming)
    check(f"{CONNECTIONS} are connected", quiet, staying)
    check(f"{CONNECTIONS} die at once", quiet, dying)
    assert growth < CONNECTIONS * MEMORY_PER_CONNECTION
    assert "Process pause" not in node.log.text(node.started_at)


COUNT = """
from libais import cpg
with cpg.Handle(retry_for=60) as handle:
    print(sum(1 for _ in handle.iteration(cpg.IterationType.ALL)))
"""


@pytest.mark.tier("all")
def test_thousands_of_groups(ring: Cluster, node: Node) -> None:
    """After a partition heals, all nodes know all groups again from join lists with thousands of entries."""
    probe = Probe(node, "quiet")
    quiet = probe.measure()
    resident = process.resident_bytes(node.pid)
    each = GROUPS // PROGRAMS
    programs = [
        Greedy(ring[1 + n % 2], "connections", each, SMALL_RING_SIZE, f"group{n}.", wait=False)
        for n in range(PROGRAMS)
    ]
    joining = probe.measure(200)
    for program in programs:
        program.wait_ready()
    growth = process.resident_bytes(node.pid) - resident
    assert groups(ring[2]) == groups(node) == GROUPS + 1
    check(f"{GROUPS} groups, {growth / MB:.0f} MB", quiet, joining)
    check(f"{GROUPS} groups are there", quiet, probe.measure())
    ring.partition({1}, {2})
    ring.wait_formed({1})
    ring.wait_formed({2})
    assert (groups(node), groups(ring[2])) == (GROUPS // 2 + 1, GROUPS // 2)
    marks = {each: each.log.mark() for each in ring.nodes.values()}
    ring.heal()
    ring.wait_formed()
    assert groups(ring[2]) == groups(node) == GROUPS + 1
    for each_node, mark in marks.items():
        assert len(each_node.log.memberships(mark)) == 1, "merged at once"
    assert counters(node)["stats.cpg.groups"] == GROUPS + 1
    assert growth < GROUPS // 2 * MEMORY_PER_CONNECTION + SLACK
    probe.measure(10)


def groups(node: Node) -> int:
    """Return the number of group members that the node knows, counted by iteration."""
    return int(node.run([sys.executable, "-c", COUNT], TIMEOUT))
