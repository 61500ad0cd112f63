"""Tests a workload that outlives its process on real nodes, with a fake container runtime."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.container_runtime import Runtime
from tests.harness.shared.cluster.web_cluster import guard_of
from tests.harness.wait import wait_until

TIMEOUT = 60.0
STATUS = [sys.executable, "-m", "aisexec_tools.aisctl", "status"]

SERVICE = """
service web {
    run = CLIENT run
    stop = CLIENT stop
    stop = 6s
    nodes = node1 node2
}
"""


class Containers:
    def __init__(self, directory: Path, token: int = 1000) -> None:
        self.runtime = Runtime(directory / "runtime")
        self.cluster = Cluster("aaa", directory, Settings(totem={"token": token, "token_coefficient": 0}))
        self.nodes = self.cluster.nodes
        for node in self.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.replace("CLIENT", self.runtime.command))

    def start(self) -> None:
        self.cluster.start()
        self.wait_for("node1")
        self.nodes[2].log.wait_for("web on node1: active", TIMEOUT)

    def wait_for(self, node: str) -> None:
        """Wait until only this node has a container, and assert that there have never been two."""
        wait_until(lambda: self.runtime.running == {node}, TIMEOUT, self.logs)
        assert self.runtime.most == 1, self.logs()

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.nodes.values())


@pytest.fixture
def token() -> int:
    return 1000


@pytest.fixture
def env(tmp_path: Path, token: int) -> Iterator[Containers]:
    need("aaa")
    env = Containers(tmp_path, token)
    try:
        yield env
    finally:
        env.runtime.stop_time, env.runtime.refuses_stop = 0.0, False
        env.cluster.close()
        env.runtime.close()


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", ["cut off", "daemon hangs", "daemon dies", "guard dies", "both die"])
def test_takeover_waits_for_the_stop_command(env: Containers, fault: str) -> None:
    env.start()
    env.runtime.stop_time = 3.0
    node = env.nodes[1]
    if fault == "cut off":
        env.cluster.partition([1], [2, 3])
    elif fault == "daemon hangs":
        node.pause()
    elif fault == "daemon dies":
        node.kill()
    else:
        parent = guard_of(node.pid)
        guard = guard_of(parent)
        if fault == "both die":
            node.kill()
        os.kill(guard, signal.SIGKILL)
    env.wait_for("node2")


@pytest.mark.tier("all")
def test_node_takes_no_service_until_its_failed_stop_has_succeeded(env: Containers) -> None:
    env.start()
    env.runtime.refuses_stop = True
    os.kill(guard_of(guard_of(env.nodes[1].pid)), signal.SIGKILL)
    env.nodes[1].log.wait_for("The guard cannot stop all services", TIMEOUT)
    assert f": {env.runtime.command} stop failed with status 1" in env.nodes[1].log.text(0)
    assert env.runtime.running == {"node1"}
    env.runtime.refuses_stop = False
    env.wait_for("node2")


@pytest.mark.tier("all")
def test_command_that_fails_when_nothing_runs_stops_a_stray_and_allows_a_restart(env: Containers) -> None:
    env.runtime.status_when_missing = 1
    env.runtime.running.add("node2")
    env.start()
    env.nodes[1].log.wait_for("Make it succeed when nothing runs", TIMEOUT)
    env.runtime.end("node1")
    env.wait_for("node1")
    assert "cannot be stopped" not in env.logs()


@pytest.mark.tier("all")
def test_command_that_succeeded_only_because_a_copy_ran_allows_a_restart(env: Containers) -> None:
    env.runtime.status_when_missing = 1
    env.start()
    env.runtime.running.add("node2")  # started by hand
    env.nodes[1].stop()
    env.nodes[2].log.wait_for("web on node2: active", TIMEOUT)
    wait_until(lambda: env.runtime.running == {"node2"}, TIMEOUT, env.logs)
    env.runtime.end("node2")
    wait_until(lambda: env.runtime.running or "cannot be stopped" in env.logs(), TIMEOUT, env.logs)
    assert "cannot be stopped" not in env.logs()
