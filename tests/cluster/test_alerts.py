"""Alerts and hooks on real nodes."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

AGENT = Path("/usr/share/pacemaker/alerts/alert_smtp.sh.sample")


def test_failover_sends_one_alert_and_runs_the_hooks(tmp_path: Path) -> None:
    need("aa")
    if not AGENT.exists():
        pytest.skip("Pacemaker's alert agents are not installed")
    mail, hooks = tmp_path / "mail", tmp_path / "hooks"
    shutil.copy(AGENT, tmp_path / "alert_smtp.sh")
    # The agent finds sendmail through PATH, which also has to lead to aisexec's crm_attribute.
    scripts = {
        "sendmail": f"grep -e ^Subject -e ^To >>{mail}",
        "agent": f"PATH={tmp_path}:$PATH exec sh {tmp_path}/alert_smtp.sh",
        "hook": f'echo "$AISEXEC_NODE $*" >>{hooks}',
    }
    for name, text in scripts.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    conf = f"""
        alert mail {{
            run = {tmp_path}/agent
            recipient = SECRET@example.com
            events = service_moved
        }}
        service web {{
            run = /bin/sleep 1000
            on_change = {tmp_path}/hook
        }}
    """
    fence = "amf {\n fence: /bin/true\n fence_delay: 1s\n}\n"
    settings = Settings(totem={"token": 3000, "token_coefficient": 0}, quorum={"two_node": 1}, extra=fence)
    with Cluster("aa", tmp_path, settings) as cluster:
        nodes = cluster.nodes.values()

        def logs() -> str:
            return "\n".join(node.log.text(0) for node in nodes)

        def wait(condition: Callable[[], object]) -> None:
            wait_until(condition, 60.0, logs)

        def states(node: str) -> list[str]:
            lines = hooks.read_text().splitlines() if hooks.exists() else []
            return [line.split()[3] for line in lines if line.startswith(f"{node} INSTANCE web ")]

        for node in nodes:
            (node.directory / "amf.conf").write_text(conf)
        cluster.start()
        wait(lambda: "MASTER" in states("node1") and states("node2"))
        wait(lambda: "Alerts are active" in cluster[2].log.text(0))
        cluster[1].kill()
        wait(lambda: "Alert mail sent" in logs() and "MASTER" in states("node2"))
        assert "SECRET" not in cluster[2].run([Path(sys.executable).with_name("corosync-cmapctl")]) + logs()
        assert cluster[2].stop() == 0
        assert states("node2")[-3:] == ["BACKUP", "MASTER", "STOP"]
    recipient, subject = mail.read_text().splitlines()
    assert recipient == "To: SECRET@example.com"
    assert " lab: Resource operation 'start' for 'web' on 'node2': web has moved from node1" in subject


@pytest.mark.tier("all")
def test_environment_of_a_failing_service_is_not_shown(tmp_path: Path) -> None:
    need("a")
    events = tmp_path / "events"
    conf = f"""
        alert = /bin/sh -c 'cat >>{events}'
        service app {{
            run = /bin/sh -c 'echo "cannot connect to $DSN"; exit 1'
            environment = DSN=postgres://app:Canary@db/x
        }}
    """
    with Cluster("a", tmp_path, Settings()) as cluster:
        node = cluster[1]
        (node.directory / "amf.conf").write_text(conf)
        cluster.start()
        wait_until(lambda: "Alert alert-1 sent" in node.log.text(0), 90.0, lambda: node.log.text(0))
        aisctl = Path(sys.executable).with_name("aisctl")
        said = [node.run(["sh", "-c", f"{aisctl} {one} || true"]) for one in ("status", "service history")]
        for text in (*said, node.log.text(0), events.read_text()):
            assert "cannot connect to (not shown)" in text
            assert "Canary" not in text
