"""Checks that a restart of the daemon does not interrupt its services."""

from __future__ import annotations

import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from aisexec.config.types.lease_length import STOPPING, lease_length
from tests.conftest import need, variant
from tests.harness.forking import AISCTL
from tests.harness.node import RESTART_TOKEN, Node
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.shared.cluster.web_cluster import TIMEOUT, WebCluster
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

PAST_THE_LEASE = lease_length(RESTART_TOKEN / 1000, 1.2 * RESTART_TOKEN / 1000) + STOPPING + 1
"""After this many seconds, an expired lease would have stopped the service."""


@pytest.fixture
def env(tmp_path: Path) -> Iterator[WebCluster]:
    """Provide a cluster whose service runs on node 1."""
    need("aaa")
    env = WebCluster(tmp_path, token=RESTART_TOKEN)
    try:
        env.cluster.start()
        assert env.wait_for().node == "node1"
        wait_until(lambda: is_healthy(env.nodes[2]), TIMEOUT, "one node is active and one is standby")
        yield env
    finally:
        env.close()


def is_healthy(node: Node) -> bool:
    program = node.popen([AISCTL, "status"])
    program.communicate(timeout=TIMEOUT)
    return program.returncode == 0


def restart(node: Node, number: int) -> None:
    """Stop the daemon with a signal and start it again, as systemd does."""
    node.signal(number)
    node.wait()
    node.start()


def assert_keeps_running(env: WebCluster, during: Callable[[], object]) -> None:
    first = env.wait_for()
    during()
    env.cluster.wait_formed()
    joined = time.monotonic()
    last = env.wait_for(lambda answer: answer.asked > joined + PAST_THE_LEASE)
    assert (last.node, last.pid) == (first.node, first.pid), env.logs()
    assert env.outage() < bound(0.5), env.logs()
    env.assert_answered(first.node)


@pytest.mark.parametrize("number", [signal.SIGKILL, variant(signal.SIGRTMIN)], ids=["killed", "restarted"])
def test_service_keeps_running_if_the_daemon_returns_within_the_lease(env: WebCluster, number: int) -> None:
    assert_keeps_running(env, lambda: restart(env.nodes[1], number))
    # The re-adopted service still fails over.
    env.nodes[1].stop()
    assert env.wait_for().node == "node2"
    env.assert_answered("node1", "node2")


@pytest.mark.tier("all")
def test_service_keeps_running_through_a_rolling_restart_in_maintenance(env: WebCluster) -> None:
    def upgrade() -> None:
        for node in env.nodes.values():
            restart(node, signal.SIGTERM)
            env.cluster.wait_formed()
        aisctl(env.nodes[2], "maintenance off")

    aisctl(env.nodes[1], "maintenance on")
    assert_keeps_running(env, upgrade)
