"""Tests on two real nodes that a node looks after the services which it holds, and hands them over."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.fence import Fence
from tests.harness.shared.cluster.web_cluster import TIMEOUT, WebCluster
from tests.harness.wait import wait_until

SLOW = """#!/bin/sh
# It stops only once the test has created the file "go".
cd "$(dirname "$0")"
trap 'until [ -e go ]; do sleep 0.1; done; echo "$SA_AMF_NODE stops" >>slow.log; exit 0' TERM
echo $$ >slow.pid
echo "$SA_AMF_NODE runs" >>slow.log
while :; do sleep 0.1; done
"""

PAGE = """#!/bin/sh
env >>"$(dirname "$0")/alerts"
"""


def script(path: Path, text: str) -> Path:
    path.write_text(text)
    path.chmod(0o755)
    return path


def contents(path: Path) -> str:
    return path.read_text() if path.exists() else ""


@pytest.fixture
def fence(tmp_path: Path) -> Fence:
    return Fence(tmp_path)


@pytest.fixture
def pair(tmp_path: Path, fence: Fence) -> Iterator[WebCluster]:
    """Provide a two-node cluster with fencing and an alert. The services web and slow run on node 1."""
    need("aa")
    env = WebCluster(tmp_path, fence.section, mix="aa", quorum={"two_node": 1})
    slow, page = script(tmp_path / "slow.sh", SLOW), script(tmp_path / "page.sh", PAGE)
    for node in env.nodes.values():
        conf = node.directory / "amf.conf"
        more = f"service slow {{\n run = {slow}\n stop = 40s\n}}\n"
        conf.write_text(f"alert = {page}\n{conf.read_text()}{more}")
    try:
        env.cluster.start()
        assert env.wait_for().node == "node1"
        wait_until(lambda: contents(tmp_path / "slow.log") == "node1 runs\n", TIMEOUT, env.logs)
        yield env
    finally:
        (tmp_path / "go").touch()
        env.close()


@pytest.mark.tier("all")
def test_survivor_without_quorum_restarts_a_service_and_alerts_its_failure(
    pair: WebCluster, fence: Fence, tmp_path: Path
) -> None:
    survivor, first = pair.nodes[1], pair.wait_for().pid
    wait_until(lambda: contents(pair.checked).strip() == str(first), TIMEOUT, pair.logs)
    pair.lose_power(2)
    wait_until(lambda: fence.off == ["node2"], TIMEOUT, pair.logs)
    survivor.kill()
    survivor.start()
    pair.checked.write_text("")
    wait_until(lambda: contents(pair.checked).strip() == str(first), TIMEOUT, pair.logs)
    os.kill(first, signal.SIGKILL)
    assert pair.wait_for(lambda answer: answer.pid != first).node == "node1"

    script(tmp_path / "slow.sh", "#!/bin/sh\nexit 1\n")
    os.kill(int(contents(tmp_path / "slow.pid")), signal.SIGKILL)
    wait_until(lambda: "slow has failed on node1" in contents(tmp_path / "alerts"), 2 * TIMEOUT, pair.logs)


@pytest.mark.tier("ci")
def test_shutdown_hands_over_each_service_when_it_has_stopped(
    pair: WebCluster, fence: Fence, tmp_path: Path
) -> None:
    log = tmp_path / "slow.log"
    pair.nodes[1].signal(signal.SIGTERM)
    pair.wait_for(lambda answer: answer.node == "node2")
    assert log.read_text() == "node1 runs\n"
    (tmp_path / "go").touch()
    wait_until(lambda: log.read_text() == "node1 runs\nnode1 stops\nnode2 runs\n", TIMEOUT, pair.logs)
    assert pair.nodes[1].wait() == 0

    pair.nodes[1].start()
    pair.cluster.wait_formed()
    pair.nodes[2].stop()
    pair.wait_for(lambda answer: answer.node == "node1")
    pair.assert_answered("node1", "node2", "node1")
    assert not fence.off
