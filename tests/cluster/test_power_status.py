"""Tests the failover from a node that its fence agent reports as powered off."""

from __future__ import annotations

import re
from contextlib import closing
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.shared.cluster.web_cluster import TIMEOUT, WebCluster

pytestmark = pytest.mark.tier("ci")

AGENT = """\
#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#*=} ;; nodename=*) node=${line#*=} ;; esac
done
[ "$action" != metadata ] || exit 0
echo "$action $node" >>PLACE/actions
[ "$action" = status ] && [ -e "PLACE/$node.off" ] && exit 2
exit 0
"""


def test_node_that_is_off_is_fenced_without_waiting_for_consensus_or_fence_delay(tmp_path: Path) -> None:
    need("aa")
    agent = tmp_path / "fence_test"
    agent.write_text(AGENT.replace("PLACE", str(tmp_path)))
    agent.chmod(0o755)
    extra = f"amf {{\n    fence: {agent}\n    fence_delay: 60000\n}}\n"
    with closing(WebCluster(tmp_path, extra, "aa", {"two_node": 1})) as pair:
        for node in pair.nodes.values():
            # The long consensus timeout leaves the agent time to answer on a busy machine.
            text = node.configuration.read_text().replace("totem {", "totem {\n    consensus: 15000")
            node.configuration.write_text(re.sub(r"name: (node\d)", r"\g<0>\n    fence: plug=\1", text))
        pair.cluster.start()
        assert pair.wait_for().node == "node1"
        pair.nodes[1].pause()  # A device that reports a running node as off is no longer believed.
        (tmp_path / "node1.off").touch()
        pair.lose_power(1)
        assert pair.wait_for().node == "node2"
        # The periodic test of node2's device may come at any time.
        actions = [line for line in (tmp_path / "actions").read_text().splitlines() if line != "status node2"]
        assert actions[-3:] == ["status node1", "off node1", "status node1"]
        pair.nodes[2].log.wait_for("no response, and its fence device reports it off", TIMEOUT)
