"""All nodes are paused for longer than the lease, while their clocks keep running."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

import pytest

from aisexec.config.types.lease_length import STOPPING, lease_length
from aisexec.host.guard_files import name_of
from tests.conftest import need
from tests.harness.shared.cluster.web_cluster import TIMEOUT, WebCluster
from tests.harness.wait import wait_until
from tests.unit.guard.client import processes_with

pytestmark = pytest.mark.tier("all")

PAUSE = lease_length(1.0, 1.2) + 2 * STOPPING


def pause(pids: list[int]) -> None:
    until = time.monotonic() + PAUSE
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(lambda: time.monotonic() > until, TIMEOUT, "the lease has expired")
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def test_pause_of_all_nodes_restarts_nothing(tmp_path: Path) -> None:
    need("aaa")
    env = WebCluster(tmp_path)
    try:
        env.cluster.start()
        first = env.wait_for()
        wait_until(lambda: env.checked.read_text() == str(first.pid), TIMEOUT, "a check that passes")
        guards = [pid for node in env.nodes.values() for pid in processes_with(name_of(str(node.state_dir)))]
        assert len(guards) == 2 * len(env.nodes)
        pause([*(node.pid for node in env.nodes.values()), *guards, first.pid])
        wait_until(lambda: "the lease is renewed" in env.nodes[1].log.text(0), TIMEOUT, env.logs)
        renewed_at = time.monotonic()
        assert env.wait_for(lambda answer: answer.asked > renewed_at + 1.0).pid == first.pid, env.logs()
    finally:
        env.close()
