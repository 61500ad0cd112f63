"""The status and the history report a redundant link that is down."""

import sys
from pathlib import Path

import pytest

from tests.harness.config_file import KNET_TOKEN, Settings
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(300)]

AISCTL = Path(sys.executable).with_name("aisctl")
TIMEOUT = 90.0


def test_dead_link_is_in_the_status_and_the_history_until_it_is_repaired(new_cluster):
    cluster = new_cluster("aa", Settings(transport="knet", links=2, totem={"token": KNET_TOKEN}))
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text("service web {\n    run = sleep 1000\n}\n")
    cluster.start()

    def wait_for(command, text, *, is_shown=True):
        def output():
            return cluster[1].run(["sh", "-c", f"{AISCTL} {command} || true"])

        wait_until(lambda: (text in output()) is is_shown, TIMEOUT, output, poll=2.0)

    cluster.network.unplug(2, link=1)
    wait_for("status", "Warning: A redundant link of node1 is down: link 1 to node2. Next step: Check the")
    wait_for("status", "Warning: A redundant link of node2 is down: link 1 to node1.")
    wait_for("service history", "a redundant link is down: link 1 to node1")
    cluster.network.plug_in(2, link=1)
    wait_for("status", "redundant link", is_shown=False)
    wait_for("service history", "all links to the other members are up")
