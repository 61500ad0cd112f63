"""Tests the failover of a service on real nodes, as its clients see it.

The virtual IP and the nodes' own addresses are polled every 10 ms, so two active copies would show.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.answers import Answer, active_nodes
from tests.harness.fence import Fence
from tests.harness.forking import AISCTL
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.shared.cluster.web_cluster import SERVICE, TAKEOVER, TIMEOUT, WebCluster, guard_of
from tests.harness.stalls import bound
from tests.harness.wait import wait_until


@pytest.mark.parametrize(("asked", "nodes"), [(2.0, ["a", "b"]), (5.0, ["a", "b", "a", "b"])])
def test_only_a_request_after_the_failover_shows_two_active_nodes(asked: float, nodes: list[str]) -> None:
    times = [(0.0, 1.0, "a"), (3.0, 4.0, "b"), (asked, 6.0, "a"), (7.0, 8.0, "b")]
    assert active_nodes([Answer(sent, received, node, node, 1) for sent, received, node in times]) == nodes


@pytest.fixture
def extra() -> str:
    """Return additional sections for corosync.conf."""
    return ""


@pytest.fixture
def env(tmp_path: Path, extra: str) -> Iterator[WebCluster]:
    need("aaa")
    env = WebCluster(tmp_path, extra)
    try:
        env.cluster.start()
        assert env.wait_for().node == "node1"
        env.assert_answered("node1")
        yield env
    finally:
        env.close()


@pytest.mark.tier("ci")
@pytest.mark.alone
def test_program_that_dies_or_hangs_is_restarted_on_its_node(env: WebCluster) -> None:
    first = env.wait_for()
    wait_until(lambda: env.checked.read_text() == str(first.pid), TIMEOUT, "a check that passes")
    os.kill(first.pid, signal.SIGKILL)
    second = env.wait_for(lambda answer: answer.pid != first.pid)
    assert env.outage() < bound(1)
    # A hang before the first successful check counts as a failed start, which moves the service.
    wait_until(lambda: env.checked.read_text() == str(second.pid), TIMEOUT, "a check that passes")
    os.kill(second.pid, signal.SIGSTOP)
    env.wait_for(lambda answer: answer.pid not in (first.pid, second.pid))
    assert env.outage() < bound(5)
    env.assert_answered("node1")


@pytest.mark.tier("ci")
@pytest.mark.alone
def test_failover_when_the_node_stops_cleanly(env: WebCluster) -> None:
    env.nodes[1].stop()
    env.wait_for(lambda answer: answer.node == "node2")
    env.assert_answered("node1", "node2")
    assert env.outage() < bound(1)


@pytest.mark.alone
def test_failover_when_the_node_loses_power(env: WebCluster) -> None:
    env.lose_power(1)
    env.wait_for(lambda answer: answer.node == "node2")
    env.assert_answered("node1", "node2")
    assert env.outage() < bound(TAKEOVER + 1)


class TestFencing:
    """Tests with a fence command configured."""

    @pytest.fixture
    def fence(self, tmp_path: Path) -> Fence:
        return Fence(tmp_path)

    @pytest.fixture
    def extra(self, fence: Fence) -> str:
        return fence.section

    @pytest.mark.tier("ci")
    @pytest.mark.alone
    def test_failover_does_not_wait_for_the_lease(self, env: WebCluster, fence: Fence) -> None:
        env.lose_power(1)
        env.wait_for(lambda answer: answer.node == "node2")
        assert fence.off == ["node1"]
        # This covers the token timeout, consensus and the start of the program.
        assert env.outage() < bound(3.5)


@pytest.mark.tier("all")
def test_failover_when_the_node_is_partitioned(env: WebCluster) -> None:
    """The node stops the program before another starts it, and the service does not fail back."""
    env.cluster.network.unplug(1)
    env.wait_for(lambda answer: answer.node == "node2")
    env.assert_answered("node1", "node2")
    assert env.outage() < TAKEOVER + 1
    env.cluster.network.plug_in(1)
    env.cluster.wait_formed()
    env.wait_for()
    env.assert_answered("node1", "node2")


@pytest.mark.tier("all")
def test_failover_when_the_daemon_is_killed(env: WebCluster) -> None:
    env.nodes[1].kill()
    env.wait_for(lambda answer: answer.node == "node2")
    env.assert_answered("node1", "node2")
    assert env.outage() < TAKEOVER + 1
    env.nodes[1].start()
    env.cluster.wait_formed()
    env.wait_for()
    env.assert_answered("node1", "node2")


@pytest.mark.tier("all")
def test_failover_when_the_daemon_hangs(env: WebCluster) -> None:
    """The lease is not renewed, so the guard stops the program in time."""
    env.nodes[1].pause()
    env.wait_for(lambda answer: answer.node == "node2")
    env.assert_answered("node1", "node2")
    assert env.outage() < TAKEOVER + 1
    env.nodes[1].resume()
    env.cluster.wait_formed()
    env.wait_for()
    env.assert_answered("node1", "node2")


@pytest.mark.tier("all")
def test_failover_when_the_guard_is_killed(env: WebCluster) -> None:
    """The next guard stops the orphaned program, and the standby node takes over."""
    os.kill(guard_of(env.nodes[1].pid), signal.SIGKILL)
    env.wait_for(lambda answer: answer.node == "node2")
    env.assert_answered("node1", "node2")
    assert env.outage() < 2


@pytest.mark.tier("all")
def test_reload_removes_and_adds_services(env: WebCluster) -> None:
    for node in env.nodes.values():
        (node.directory / "amf.conf").unlink()
    env.nodes[1].run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
    wait_until(lambda: not env.answers_now(), TIMEOUT, "no node answers")
    env.cluster.nodes[2].stop()
    env.cluster.nodes[2].start()
    env.cluster.wait_formed()
    for node in env.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE.replace("address", "nodes = node2\n    address"))
    env.nodes[1].run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
    assert env.wait_for().node == "node2", "node 2 was started without an amf.conf"


@pytest.mark.tier("all")
def test_service_returns_after_a_full_cluster_restart(env: WebCluster) -> None:
    for node in env.nodes.values():
        node.signal(signal.SIGTERM)
    for node in env.nodes.values():
        assert node.wait() == 0
    env.cluster.start()
    env.wait_for()
    env.assert_answered("node1")


@pytest.mark.tier("ci")
@pytest.mark.alone
def test_admin_commands_move_restart_and_stop_a_service(env: WebCluster) -> None:
    node = env.nodes[3]
    wait_until(lambda: node.popen([AISCTL, "status"]).wait(TIMEOUT) == 0, TIMEOUT, "the status is healthy")
    assert aisctl(node, "service move web") == "web runs on node2.\n"
    assert env.wait_for().node == "node2"
    assert env.outage() < bound(1.0)  # the manual says "a fraction of a second"
    assert aisctl(node, "service move web node3") == "web runs on node3.\n"
    assert env.wait_for().node == "node3"
    env.assert_answered("node1", "node2", "node3")
    first = env.wait_for()
    aisctl(node, "service restart web")
    assert env.wait_for().pid != first.pid
    aisctl(node, "maintenance on")
    os.kill(env.wait_for().pid, signal.SIGKILL)
    assert "The cluster is in maintenance" in aisctl(node, "service why web")
    aisctl(node, "maintenance off")
    assert env.wait_for().node == "node3"
    aisctl(node, "service stop web")
    assert "web: stopped" in aisctl(node, "status")
    aisctl(node, "service start web")
    env.wait_for()
    aisctl(node, "service move wbe", status=1)
    assert "moved" in aisctl(node, "service history web")
