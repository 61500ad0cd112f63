"""Fence levels, unfencing, secrets and the fence commands, with real daemons and stand-in agents."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE

import pytest

from tests.conftest import need
from tests.harness.forking import AISCTL
from tests.harness.node import Node
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.shared.cluster.fence_devices import AGENT, pair_with_one_device
from tests.harness.shared.cluster.web_cluster import TIMEOUT, WebCluster
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

DEVICES = {
    "crash": "fence_kdump",
    "board": "fence_board",
    "pdu_a": "fence_pdu",
    "pdu_b": "fence_pdu",
    "disk": "fence_scsi",
}


def section(directory: Path) -> str:
    """Create the agents, which keep their state in files, and return their section of corosync.conf."""
    text = "amf {\nfence_delay: 1s\nfence_timeout: 2min\nfence_levels: crash, board, pdu_a + pdu_b + disk\n"
    for name, program in DEVICES.items():
        (directory / program).write_text(AGENT)
        (directory / program).chmod(0o755)
        agent = f"{directory / program} dir={directory} device={name} password=hunter2"
        text += f"fence_device {{\nname: {name}\nagent: {agent}\n}}\n"
    return text + "}\n"


def run(node: Node, *words: str, config: Path | None = None) -> tuple[int, str]:
    variables = [] if config is None else ["env", f"COROSYNC_MAIN_CONFIG_FILE={config}"]
    process = node.popen([*variables, AISCTL, *words], stdout=PIPE, stderr=PIPE)
    output = process.communicate(timeout=TIMEOUT)
    return process.returncode, "".join(part if isinstance(part, str) else part.decode() for part in output)


def test_levels_unfencing_and_commands(tmp_path: Path) -> None:
    need("aa")
    env = WebCluster(tmp_path, section(tmp_path), mix="aa", quorum={"two_node": 1})
    calls = tmp_path / "calls"
    try:
        env.cluster.start()
        active = env.wait_for().node  # under load, the node that is unfenced first gets the service
        standby = "node2" if active == "node1" else "node1"
        assert (tmp_path / f"disk.{active}").exists()
        second = env.cluster[int(standby[-1])]
        wait_until(lambda: "Unfenced this node" in second.log.text(0), TIMEOUT, "the standby is unfenced")

        status, table = run(second, "node", "fence-test", active, config=second.configuration)
        rows = [line.split() for line in table.splitlines() if line.startswith(active)]
        assert [row[4] for row in rows] == ["ready", "failed", "on", "on", "on"], table
        assert status == 1
        assert "login with *** failed" in table
        assert " off" not in calls.read_text()

        env.lose_power(int(active[-1]))
        assert env.wait_for().node == standby
        lines = calls.read_text().splitlines()
        assert [line.split()[0] for line in lines if line.endswith(f"{active} off")] == list(DEVICES)
        assert not (tmp_path / f"disk.{active}").exists()

        assert run(second, "node", "fence", active, "--yes") == (0, f"{active} is fenced.\n")
        assert calls.read_text().count(f"pdu_b {active} off") == 2
        levels = "powered off with pdu_a"
        assert f"fenced by {standby} (node lost): {levels}" in aisctl(second, "service history")
        assert "cannot fence itself" in run(second, "node", "fence", standby, "--yes")[1]
        assert "login with *** failed" in second.log.text(0)
        assert "hunter2" not in second.log.text(0)
    finally:
        env.close()


@pytest.mark.tier("all")
def test_broken_device_degrades_the_service_and_sends_an_alert(tmp_path: Path) -> None:
    need("aa")
    alerts = tmp_path / "alerts"
    conf = f"alert = /usr/bin/tee -a {alerts}\nservice web {{\n run = /bin/sleep 1000\n}}\n"
    with pair_with_one_device(tmp_path) as cluster:

        def wait(condition: Callable[[], object]) -> None:
            wait_until(condition, 60.0, lambda: "\n".join(one.log.text(0) for one in cluster.nodes.values()))

        def has_alert(kind: str) -> bool:
            return alerts.exists() and f'"{kind}"' in alerts.read_text()

        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(conf)
        cluster.start()
        wait(lambda: "Alerts are active" in cluster[1].log.text(0))

        (tmp_path / "broken").touch()
        assert run(cluster[1], "node", "fence-test", config=cluster[1].configuration)[0] == 1
        wait(lambda: has_alert("service_degraded") and has_alert("fencing_broken"))
        for node in cluster.nodes.values():
            status = aisctl(node, "status", 1)
            assert "It cannot fail over safely" in status
            assert "Unable to connect/login to fencing device" in status

        (tmp_path / "broken").unlink()
        wait(lambda: has_alert("service_recovered"))
        wait(lambda: "cannot be fenced" not in aisctl(cluster[2], "status", None))
        assert not (tmp_path / "calls").exists(), "a test has switched something"
