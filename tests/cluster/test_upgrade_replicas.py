"""A replica record of the previous release survives a rename in the middle of the upgrade."""

import re
import sys

import pytest

from tests.harness.agents import STATEFUL_AGENT, STATEFUL_SERVICE
from tests.harness.config_file import Settings
from tests.harness.node import RESTART_TOKEN
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.upgrade import upgrade_node
from tests.harness.wait import wait_until

TIMEOUT = 40.0
RELOAD = [sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"]

pytestmark = [
    pytest.mark.tier("all"),
    pytest.mark.executed,
    pytest.mark.skipif(not STATEFUL_AGENT.exists(), reason="needs the package pacemaker-resource-agents"),
]


@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_rename_during_the_upgrade_keeps_the_record(new_cluster):
    quorum = {"provider": "corosync_votequorum", "two_node": 1}
    cluster = new_cluster("aa", Settings("knet", {"token": RESTART_TOKEN}, quorum, checkout=released()))
    first, second = cluster.nodes.values()

    def write(name):
        for node in (first, second):
            (node.directory / "amf.conf").write_text(
                STATEFUL_SERVICE.replace("service db", f"service {name}")
            )

    def await_record(primary):
        """Wait until both nodes have stored that both are current."""
        text = f'"aisexec-replicas-db", "[{primary}, [1, 2], [1, 2], false]"'
        wait_until(
            lambda: sum(text in file.read_text() for file in files()) == 2, 2 * TIMEOUT, first.log.text
        )

    def files():
        return [file for node in (first, second) for file in node.directory.rglob("amf_attributes")]

    write("db")
    cluster.start()
    await_record(1)
    upgrade_node(cluster, 1)
    await_record(2)
    write("pg")
    first.run(RELOAD)
    wait_until(lambda: re.search(r"pg on node\d: active", second.log.text(0)), TIMEOUT, second.log.text)
    await_record(1 if "pg on node1: active" in second.log.text(0) else 2)
    upgrade_node(cluster, 2)
    await_record(1)
    wait_until(lambda: "pg on node1: active" in first.log.text(0), TIMEOUT, first.log.text)
    assert not any("aisexec-replicas-pg" in file.read_text() for file in files())
