"""Tests the failover of a service on real nodes, as its clients see it.

The virtual IP and the nodes' own addresses are polled every 10 ms, so two active copies would show.
"""

from __future__ import annotations

import os
import shlex
import signal
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.conftest import need
from tests.harness.answers import Answer, Observer, active_nodes, longest_outage, without_stalls
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.power import lose_power
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

PORT = 8000
WEB = shlex.join([sys.executable, "-I", "-S", str(Path(__file__).parents[1] / "harness/web.py")])
VIRTUAL = "10.77.0.100"
TIMEOUT = 30.0

SERVICE = f"""
service web {{
    run = {WEB} serve {PORT}
    check = {WEB} check {PORT} CHECKED
    every = 500ms
    start = 10s
    address = {VIRTUAL}/24
}}
"""

TAKEOVER = 4.2
"""The failover time after a node failure with a 1 s token timeout, in seconds, as the manual guarantees."""


class WebCluster:
    """A cluster with a web service, and a client host. The ring uses only the first of two networks."""

    def __init__(
        self,
        directory: Path,
        extra: str = "",
        mix: str = "aaa",
        quorum: dict[str, object] | None = None,
        token: int = 1000,
    ) -> None:
        settings = Settings(
            totem={"token": token, "token_coefficient": 0}, quorum=quorum or {}, extra=extra
        )
        self.cluster = Cluster(mix, directory, settings, Network(prefix(), links=2))
        self.nodes = self.cluster.nodes
        host = self.cluster.network.add_host(9)
        self._direct = [node.host.addresses[1] for node in self.nodes.values()]
        self._observer = Observer(host, [VIRTUAL, *self._direct], PORT, directory / "answers")
        self.checked = directory / "checked"
        """This file holds the process id of the server that last passed its health check."""
        self.checked.touch()
        for node in self.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.replace("CHECKED", str(self.checked)))

    def close(self) -> None:
        self._observer.close()
        self.cluster.close()

    def wait_for(self, good: Callable[[Answer], bool] = lambda answer: True) -> Answer:
        """Return the next answer from the virtual IP that satisfies `good`.

        Each address is polled separately. The server must also have answered on its node's own address, or
        a test could stop it before `assert_answered` has a record of it there.
        """

        def wanted(answer: Answer) -> bool:
            is_match = answer.address == VIRTUAL and good(answer)
            return is_match and any(direct.pid == answer.pid for direct in self._direct_answers())

        return self._observer.wait_for(wanted, TIMEOUT, lambda: f"a matching answer\n{self.logs()}")

    def answers_now(self) -> bool:
        """Return true if any node has answered in the last half second."""
        return any(one.asked > time.monotonic() - 0.5 for one in self._observer.answers())

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.nodes.values())

    def assert_answered(self, *nodes: str) -> None:
        """Assert that exactly these nodes answered, in this order and never two at once."""
        # Each address is polled separately, so a node's own address may lag behind.
        wait_until(lambda: active_nodes(self._direct_answers())[-1:] == [nodes[-1]], TIMEOUT, self.logs)
        answers = self._observer.answers()
        assert active_nodes([one for one in answers if one.address == VIRTUAL]) == [*nodes], self.logs()
        assert active_nodes(self._direct_answers()) == [*nodes], self.logs()

    def _direct_answers(self) -> list[Answer]:
        return [one for one in self._observer.answers() if one.address != VIRTUAL]

    def outage(self) -> float:
        """Return the longest outage of the virtual IP, in seconds, not counting stalls of this machine."""
        return longest_outage(without_stalls(self._observer.answers(VIRTUAL)))

    def lose_power(self, nodeid: int) -> None:
        """Unplug the node from both networks and kill all its processes."""
        self.cluster.network.unplug(nodeid, 1)
        lose_power(self.cluster, self.nodes[nodeid])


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


def guard_of(executive: int) -> int:
    children = Path(f"/proc/{executive}/task/{executive}/children").read_text().split()
    (guard,) = (pid for pid in children if Path(f"/proc/{pid}/comm").read_text() == "aisexec-guard\n")
    return int(guard)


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
def test_admin_commands_move_restart_and_lock_a_service(env: WebCluster) -> None:
    def amf(*words: str) -> tuple[int, str]:
        program = env.nodes[3].popen([sys.executable, "-m", "aisexec_tools.amf.command", *words])
        output, _ = program.communicate(timeout=TIMEOUT)
        return program.returncode, output

    wait_until(lambda: amf("status")[0] == 0, TIMEOUT, "the status is healthy")
    assert amf("move", "web") == (0, "")
    assert env.wait_for().node == "node2"
    assert env.outage() < bound(1.0)  # the manual says "a fraction of a second"
    assert amf("move", "web", "node3") == (0, "")
    assert env.wait_for().node == "node3"
    env.assert_answered("node1", "node2", "node3")
    first = env.wait_for()
    assert amf("restart", "web") == (0, "")
    assert env.wait_for().pid != first.pid
    assert amf("maintenance", "on") == (0, "")
    os.kill(env.wait_for().pid, signal.SIGKILL)
    assert "The cluster is in maintenance" in amf("why", "web")[1]
    assert amf("maintenance", "off") == (0, "")
    assert env.wait_for().node == "node3"
    assert amf("lock", "web") == (0, "")
    assert "locked" in amf("status")[1]
    assert amf("unlock", "web") == (0, "")
    env.wait_for()
    assert amf("move", "wbe")[0] == 1
    assert "moved" in amf("history", "web")[1]
