"""Tests a service on two nodes with `two_node: 1`, as pcs and crmsh configure them.

The active node keeps running whatever happens to its peer. The peer takes over only when it knows that the
active node is off.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.fence import Fence
from tests.harness.forking import AISCTL
from tests.harness.node import Node
from tests.harness.shared.cluster.web_cluster import TAKEOVER, TIMEOUT, WebCluster
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

PAST_THE_LEASE = TAKEOVER + 2
"""After this many seconds, an expired lease would have stopped the service."""


@pytest.fixture
def extra() -> str:
    """Return additional sections for corosync.conf."""
    return ""


@pytest.fixture
def pair(tmp_path: Path, extra: str) -> Iterator[WebCluster]:
    """Provide a two-node cluster whose service runs on node 1."""
    need("aa")
    env = WebCluster(tmp_path, extra, mix="aa", quorum={"two_node": 1})
    try:
        env.cluster.start()
        assert env.wait_for().node == "node1"
        yield env
    finally:
        env.close()


def run_locked(node: Node, name: str, file: Path) -> None:
    """Start a command that writes to a file for as long as it holds the lock."""
    script = f"while :; do date +%s.%N >{file}; sleep 0.05; done"
    node.popen([AISCTL, "lock", "run", name, "--", "sh", "-c", script])
    wait_until(file.exists, TIMEOUT, "the command runs")


def written(file: Path) -> float:
    return file.stat().st_mtime


def assert_keeps_running(env: WebCluster, job: Path) -> None:
    """Assert that the service and the locked command run without a gap for longer than a lease."""
    lost = time.monotonic()
    first = env.wait_for()
    assert env.wait_for(lambda answer: answer.asked > lost + PAST_THE_LEASE).pid == first.pid, env.logs()
    assert env.outage() < bound(0.5), env.logs()
    env.assert_answered("node1")
    last = written(job)
    wait_until(lambda: written(job) > last, TIMEOUT, env.logs)


@pytest.mark.tier("ci")
def test_service_keeps_running_when_the_idle_node_dies(pair: WebCluster, tmp_path: Path) -> None:
    run_locked(pair.cluster[1], "job", tmp_path / "job")
    pair.lose_power(2)
    assert_keeps_running(pair, tmp_path / "job")


@pytest.mark.tier("all")
def test_service_keeps_running_when_the_idle_node_is_unplugged(pair: WebCluster, tmp_path: Path) -> None:
    run_locked(pair.cluster[1], "job", tmp_path / "job")
    pair.cluster.network.unplug(2)
    assert_keeps_running(pair, tmp_path / "job")
    pair.cluster.network.plug_in(2)
    pair.cluster.wait_formed()
    assert_keeps_running(pair, tmp_path / "job")


@pytest.mark.tier("all")
def test_failover_without_fencing_waits_for_the_operator(pair: WebCluster) -> None:
    """The surviving node cannot tell a dead peer from a broken link."""
    pair.lose_power(1)
    pair.cluster.wait_formed([2])
    time_is_over = time.monotonic() + PAST_THE_LEASE
    wait_until(lambda: time.monotonic() > time_is_over, PAST_THE_LEASE + 5, "a lease")
    assert not pair.answers_now()
    pair.cluster[2].run([AISCTL, "node", "confirm-off", "node1", "--yes"])
    assert pair.wait_for().node == "node2"


class TestFencing:
    """Tests with a fence command configured."""

    @pytest.fixture
    def fence(self, tmp_path: Path) -> Fence:
        return Fence(tmp_path)

    @pytest.fixture
    def extra(self, fence: Fence) -> str:
        return fence.section

    def test_failover_after_the_active_node_is_fenced(self, pair: WebCluster, fence: Fence) -> None:
        pair.lose_power(1)
        assert pair.wait_for().node == "node2"
        assert fence.off == ["node1"]

    @pytest.mark.tier("all")
    def test_survivor_serves_as_before_after_a_restart(self, pair: WebCluster, fence: Fence) -> None:
        survivor = pair.cluster[2]

        def status() -> str:
            return str(survivor.popen([AISCTL, "status"]).communicate(timeout=TIMEOUT)[0])

        def restart(number: int) -> None:
            survivor.signal(number)
            survivor.wait()
            survivor.start()

        survivor.run([AISCTL, "kv", "put", "colour", "red"])
        pair.lose_power(1)
        first = pair.wait_for(lambda answer: answer.node == "node2")
        survivor.run([AISCTL, "kv", "put", "colour", "green"])
        restart(signal.SIGRTMIN)
        survivor.run([AISCTL, "kv", "put", "shape", "round"])  # this needs quorum and durable state
        assert survivor.run([AISCTL, "kv", "get", "colour"]).strip() == "green"
        assert pair.wait_for().pid == first.pid, pair.logs()
        os.kill(first.pid, signal.SIGKILL)
        pair.wait_for(lambda answer: answer.pid != first.pid)
        assert fence.off == ["node1"], "the fence is remembered, and not repeated"

        file = survivor.state_dir / "history"
        wait_until(lambda: "restarting" in file.read_text(), TIMEOUT, "the history is stored")
        restart(signal.SIGKILL)
        wait_until(lambda: "aisctl node confirm-off node1" in status(), TIMEOUT, status)
        assert "restarting" in survivor.run([AISCTL, "service", "history", "web"])
