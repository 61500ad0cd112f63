"""Maintenance for one service, on real nodes."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.shared.cluster.aisctl import TIMEOUT, aisctl, ask
from tests.harness.wait import wait_until

DUMMY = Path("/usr/lib/ocf/resource.d/heartbeat/Dummy")

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.skipif(not DUMMY.exists(), reason="needs the package resource-agents"),
]

AMF = """
service db {
    agent = ocf:heartbeat:Dummy state=STATE
    stop = 3s
    every = 100ms
    nodes = node1 node2
}
service clock {
    run = /bin/sleep 600
    check = /bin/sh -c "echo >> TICKS"
    every = 100ms
    nodes = node1
}
"""


@pytest.mark.timeout(300)
def test_guard_stops_an_agent_that_its_owner_has_restarted(tmp_path: Path) -> None:
    need("aaa")
    state, ticks = tmp_path / "db.state", tmp_path / "ticks"
    with Cluster("aaa", tmp_path, Settings(totem={"token": 3000, "token_coefficient": 0})) as cluster:
        first, second = cluster[1], cluster[2]
        for node in cluster.nodes.values():
            text = AMF.replace("STATE", str(state)).replace("TICKS", str(ticks))
            (node.directory / "amf.conf").write_text(text)
        cluster.start()
        first.log.wait_for("db on node1: active", TIMEOUT)
        first.log.wait_for("clock on node1: active", TIMEOUT)

        command = second.popen([AISCTL, "maintenance", "on", "--service", "db"], stderr=subprocess.PIPE)
        shown, warning = command.communicate(timeout=TIMEOUT)
        assert shown == "Maintenance mode is on for db.\n"
        assert "start by hand are not covered" in warning
        assert ask(first, "maintenance") == {"cluster": False, "nodes": [], "services": ["db"]}

        state.unlink()  # the owner stops it
        later = ticks.stat().st_size + 10
        wait_until(lambda: ticks.stat().st_size >= later, TIMEOUT, first.log.text)
        assert not state.exists()
        assert "db is in maintenance" in ask(first, "node standby node1", 1)["error"]

        state.write_text("by hand")
        first.kill()
        second.log.wait_for("db on node2: active", TIMEOUT)
        assert state.read_text() == ""  # the guard's stop has removed the owner's file

        (step,) = ask(second, "service show db", None)["services"][0]["advice"]["alternatives"][0]
        assert aisctl(second, " ".join(step["argv"][1:])) == "Maintenance mode is off for db.\n"
        state.unlink()
        wait_until(state.exists, TIMEOUT, second.log.text)
