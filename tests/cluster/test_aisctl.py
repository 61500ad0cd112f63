"""An operator's day with aisctl, on two real nodes."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.shared.cluster.aisctl import TIMEOUT, aisctl, ask
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

AMF = """
service web {
    run = /bin/sleep 600
    environment = PASSWORD=Zq-secret
    nodes = node1 node2
}
service off {
    run = /bin/sleep 600
    enabled = no
}
"""


@pytest.mark.timeout(300)  # it starts about 30 commands, which is slow on a busy machine
def test_an_operators_day(tmp_path: Path) -> None:
    need("aa")
    with Cluster("aa", tmp_path, Settings(totem={"token": 8000}, quorum={"two_node": 1})) as cluster:
        first, second = cluster[1], cluster[2]
        for node in (first, second):
            (node.directory / "amf.conf").write_text(AMF)
        assert "not running" in ask(first, "status", 69)["error"]
        cluster.start()
        wait_until(
            lambda: "web      healthy  node1" in aisctl(second, "status", None), TIMEOUT, second.log.text
        )

        assert aisctl(second, "service move web node2") == "web runs on node2.\n"
        assert ask(first, "node standby node2")["active"] == {"web": ["node1"]}
        assert [one["state"] for one in ask(first, "node list")["nodes"]] == ["online", "standby"]
        assert "web: " in ask(first, "service move web node2", 1)["error"]
        aisctl(first, "node unstandby 2")
        assert aisctl(first, "service stop web") == "web is stopped.\n"
        assert "no service 'node1'" in ask(first, "service stop node1", 1)["error"]
        assert ask(first, "service start web")["active"] == {"web": ["node1"]}
        assert aisctl(first, "service restart web") == "web runs on node1.\n"
        assert "disabled in amf.conf" in ask(first, "service start off", 1)["error"]
        for words in ("service show web", "service why web", "service history web", "node what-if node1"):
            shown = aisctl(second, words)
            assert "node1" in shown
            assert "saf" not in shown

        aisctl(first, "maintenance on")
        assert ask(second, "maintenance") == {"cluster": True, "nodes": [], "services": []}
        assert "has not stopped" in ask(first, "service stop web", 1)["error"]
        aisctl(first, "service start web")
        aisctl(first, "maintenance off")

        assert "--yes" in ask(first, "node confirm-off node2", 64)["error"]
        assert "still a member" in ask(first, "node confirm-off node2 --yes", 1)["error"]
        held = json.loads(aisctl(first, f"lock run job -- '{AISCTL}' lock --json"))["locks"]
        assert [(one["name"], one["state"]) for one in held] == [("job", "held")]
        aisctl(first, "lock run job -- /nowhere/program", 127)
        assert ask(first, "queue") == {"queues": [], "groups": []}
        assert ask(first, "state")["state"] == "healthy"

        archive = tmp_path / "report.tar.gz"
        first.run(
            ["env", f"COROSYNC_MAIN_CONFIG_FILE={first.configuration}", AISCTL, "report", archive], TIMEOUT
        )
        with tarfile.open(archive) as tar:
            files = {Path(one.name).name: file.read() for one in tar if (file := tar.extractfile(one))}
        assert b"PASSWORD=***" in files["amf.conf"]
        assert not [name for name, data in files.items() if b"Zq-secret" in data]


def test_lock_that_waits_for_an_absent_node_names_it_and_the_advised_command_ends_the_wait(
    tmp_path: Path,
) -> None:
    need("aa")
    with Cluster("aa", tmp_path, Settings(quorum={"two_node": 1})) as cluster:
        first, second = cluster[1], cluster[2]
        cluster.start()
        aisctl(first, "lock run --timeout 30 job -- true")
        second.kill()
        (problem,) = wait_until(lambda: ask(first, "lock list")["problems"], TIMEOUT, first.log.text)
        assert problem["reason"] == "No free lock is granted: waiting for node2 to rejoin."
        for option, status in (("--timeout 0.5", 75), ("--no-wait", 1)):
            error = ask(first, f"lock run {option} job -- true", status)["error"]
            assert error.endswith(f"{problem['reason']} {problem['next_step']}")
        (step,) = problem["advice"]["alternatives"][-1]
        aisctl(first, " ".join([*step["argv"][1:], "--yes"]))
        aisctl(first, "lock run --timeout 30 job -- true")


def test_second_move_waits_like_the_first(tmp_path: Path) -> None:
    need("aa")
    gate = tmp_path / "may-stop"
    cleanup = f'cleanup = /bin/sh -c "until test -e {gate}; do sleep 0.05; done"'
    with Cluster("aa", tmp_path, Settings(totem={"token": 8000}, quorum={"two_node": 1})) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(f"service db {{\nrun = /bin/sleep 600\n{cleanup}\n}}\n")
        cluster.start()
        node = cluster[1]
        wait_until(lambda: "healthy  node1" in aisctl(node, "status", None), TIMEOUT, node.log.text)
        aisctl(node, "service move db node2 --no-wait")
        assert "not complete after" in ask(node, "service move db node2 --timeout 0.2", 1)["error"]
        gate.touch()
        assert aisctl(node, "service move db node2") == "db runs on node2.\n"
        assert "error" not in ask(node, "status --wait", None)
        aisctl(node, "service move db node1 --no-wait")
        assert ask(node, "status --wait", None)["services"][0]["active"] == ["node1"]
