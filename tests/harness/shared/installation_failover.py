"""Runs a failover, a hook, a fence agent, a lock and an alert on another installation of aisexec."""

from __future__ import annotations

import os
import signal
from pathlib import Path

from aisexec_tools.lab import Network
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT, python_of
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

SCRIPTS = {
    "serve": 'echo $$ >"$1.pid"; echo "$SA_AMF_NODE" >>"$1"; exec sleep 1000',
    "hook": 'echo ran >>"$1"',
    "alert": 'cat >>"$1"',
    # A fence agent reads its options from standard input. `status` exits with 0 for "on" and 2 for "off".
    "fence_test": """options=$(cat); echo $options >>"$0.log"
case $options in
*action=status*) [ ! -e "$0.off" ] || exit 2;;
*action=off*) touch "$0.off";;
*action=on*) rm -f "$0.off";;
esac""",
}

SERVICE = """
alert = {0}/alert {0}/alerts
service db {{
    nodes = node1 node2
    run = {0}/serve {0}/served
    on_active = {0}/hook {0}/hooks
}}
"""


def run_failover(checkout: Path, directory: Path) -> None:
    """Run two nodes with the environment in `checkout`/.venv, and keep their files in `directory`."""
    aisctl = python_of(checkout).with_name("aisctl")
    for name, script in SCRIPTS.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    device = f"amf {{\n fence_device {{\n  name: power\n  agent: {directory}/fence_test\n }}\n}}\n"
    settings = Settings(quorum={"two_node": 1}, extra=device, checkout=checkout)
    cluster = Cluster("aa", directory, settings, Network(prefix()))

    def text(name: str) -> str:
        return (directory / name).read_text() if (directory / name).exists() else ""

    def logs() -> str:
        return "\n".join(node.log.text(0)[-3000:] + node.output() for node in cluster.nodes.values())

    try:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.format(directory))
        cluster.start()
        survivor = cluster[2]
        assert Path(f"/proc/{survivor.pid}/exe").resolve() == python_of(checkout).resolve()
        wait_until(lambda: (text("served"), text("hooks")) == ("node1\n", "ran\n"), TIMEOUT, logs)
        assert survivor.run([aisctl, "lock", "run", "job", "--", "echo", "locked"]) == "locked\n"
        survivor.run(["env", f"COROSYNC_MAIN_CONFIG_FILE={survivor.configuration}", aisctl, "alert", "test"])
        assert "test" in text("alerts")

        lose_power(cluster, cluster[1])
        wait_until(lambda: (text("served"), text("hooks")) == ("node1\nnode2\n", "ran\nran\n"), TIMEOUT, logs)
        assert "node1" in text("fence_test.log")
        wait_until(lambda: "fence" in text("alerts"), TIMEOUT, logs)

        # A restarted daemon takes over the guard, and with it the service.
        server = int(text("served.pid"))
        survivor.signal(signal.SIGRTMIN)
        survivor.wait()
        survivor.start()
        survivor.run([aisctl, "lock", "run", "job", "--", "true"])
        os.kill(server, 0)
        assert text("served") == "node1\nnode2\n"
    finally:
        cluster.close()
