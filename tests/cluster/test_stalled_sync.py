"""A real node rejoins over udpu behind a path that silently drops long packets."""

import re

import pytest

from aisexec_tools.aisctl.init import TIMING
from tests.harness.config_file import Settings
from tests.harness.lines import Lines
from tests.harness.shared.cluster.aisctl import TIMEOUT, aisctl, ask
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(300)]

AMF = "service web {\n run = /bin/sleep 600\n nodes = node1 node2\n}\n"
CAUSE = "messages do not reach node3"


def web(node):
    return ask(node, "status", None)["services"][0]


@pytest.mark.parametrize("key", ["netmtu", "transport"])
def test_advice_of_a_stalled_join_lets_the_node_join(new_cluster, key):
    cluster = new_cluster("aaa", Settings("udpu", dict(TIMING)))
    first, second, joiner = cluster.nodes.values()
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(AMF)
    with Lines(cluster.network) as lines:
        cluster.start()
        aisctl(first, "status --wait")
        joiner.stop()
        lines.set(3, drops=(1421, 65535))
        joiner.start()
        first.log.wait_for(f"stopping all services on this node; .*{CAUSE}", TIMEOUT)
        for node in cluster.nodes.values():
            node.log.wait_for(f"Synchronisation is stalled: .*{CAUSE}.*netmtu.*knet", TIMEOUT)
            assert "No quorum for" not in node.log.text()
        for node in first, second:
            row = web(node)
            assert f"Synchronisation is stalled: {CAUSE}" in row["reason"]
            assert "again in a few seconds" not in row["next_step"]
        (setting,) = re.findall(rf"'({key}: \w+)'", row["next_step"])

        joiner.stop()
        wait_until(lambda: web(first)["active"], TIMEOUT, first.log.text)
        for node in cluster.nodes.values():
            old = "transport: udpu"
            new = setting if key == "transport" else f"{old}\n    {setting}"
            node.configuration.write_text(node.configuration.read_text().replace(old, new))
        if key == "transport":
            first.stop()
            second.stop()
            cluster.start()
        else:
            for node in first, second:
                node.stop()
                node.start()
                cluster.wait_formed([1, 2])
            joiner.start()
            cluster.wait_formed()
        wait_until(lambda: ask(first, "status", None)["state"] == "healthy", TIMEOUT, first.log.text)
        aisctl(first, f"kv put key {'x' * 5000}")
        assert aisctl(joiner, "kv get key").strip() == "x" * 5000
