"""Measures the CPU time, memory and token traffic of a ring that is idle or nearly idle."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from aisexec_tools.bench.executives import cpu_seconds
from tests.conftest import NewCluster
from tests.harness import process
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT, Node
from tests.harness.programs import HistoryProgram
from tests.harness.rings import Rings
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone, pytest.mark.executed]

WINDOW = 5.0
"""The measurement period, in seconds. One per cent of it is five ticks of the kernel's accounting."""
CPU_MAX = 0.01
MESSAGES = 40
TURNS = 10
RESIDENT_MAX = 56 * 1024 * 1024
"""The limit is about 4 % above the usual size."""


@pytest.mark.tier("all")
def test_idle_ring_uses_little_cpu_and_memory(new_cluster: NewCluster, tmp_path: Path) -> None:
    """Three nodes have default timeouts and one silent group member each."""
    cluster = new_cluster("aaa", Settings(totem={}))
    cluster.start()
    programs = [HistoryProgram(node, "idle", tmp_path) for node in cluster.nodes.values()]
    for program in programs:
        program.wait_ready()
    pids = [node.pid for node in cluster.nodes.values()]
    started = time.monotonic()
    before = [sum(cpu_seconds(pid)) for pid in pids]
    wait_until(lambda: time.monotonic() >= started + WINDOW, WINDOW + 10, "the window's end", poll=0.5)
    elapsed = time.monotonic() - started
    used = [sum(cpu_seconds(pid)) - first for pid, first in zip(pids, before, strict=True)]
    resident = [process.resident_bytes(pid) for pid in pids]
    shares = ", ".join(f"{100 * cpu / elapsed:.2f} %" for cpu in used)
    print(f"\nidle: CPU {shares}; resident {', '.join(f'{size / 1e6:.1f} MB' for size in resident)}")
    assert max(used) / elapsed < CPU_MAX
    assert max(resident) < RESIDENT_MAX


def test_occasional_sender_keeps_the_token(rings: Rings, tmp_path: Path) -> None:
    """The node has to request the token only for its first message."""
    node = rings.get("aa", "udpu")[2]
    program = HistoryProgram(node, "now and then", tmp_path)
    program.wait_ready()
    before = asked(node)
    program.send(MESSAGES, 100, 100, 0, pause_us=50_000)
    program.wait_sends_done(TIMEOUT)
    assert asked(node) - before < MESSAGES / 4


def test_sender_requests_a_token_held_elsewhere_once(rings: Rings, tmp_path: Path) -> None:
    """The request is repeated only if the token does not arrive."""
    nodes = rings.get("aa", "udpu")
    programs = [HistoryProgram(nodes[number], "in turn", tmp_path) for number in (1, 2)]
    for program in programs:
        program.wait_ready()
    before = sum(asked(nodes[number]) for number in (1, 2))
    for _ in range(TURNS):
        for program in programs:
            wait_until(lambda: rests(nodes[1]), TIMEOUT, "a token that rests")
            program.send(1, 100, 100, 0)
            program.wait_sends_done(TIMEOUT)
    assert TURNS < sum(asked(nodes[number]) for number in (1, 2)) - before < 3 * TURNS


def rests(node: Node) -> bool:
    return counter(node, "orf_token_rx") == counter(node, "orf_token_rx")


def asked(node: Node) -> int:
    return counter(node, "token_hold_cancel_tx")


def counter(node: Node, name: str) -> int:
    return int(node.run(["corosync-cmapctl", "-m", "stats", "-g", f"stats.srp.{name}"]).split()[-1])
