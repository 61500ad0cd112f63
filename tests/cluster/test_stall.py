"""A real member gets tokens and pings, but never one message."""


import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.lines import Lines
from tests.harness.power import lose_power
from tests.harness.shared.cluster.aisctl import TIMEOUT, aisctl, ask
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(300)]

AMF = "service web {\n run = /bin/sleep 600\n nodes = node1 node2\n}\n"


def follow(cluster, node):
    """Take the steps of a node's status that need no repair of the line, which is that of the last node."""
    nodes = {f"node{nodeid}": one for nodeid, one in cluster.nodes.items()}
    alternatives = ask(node, "status", None)["problems"][0]["advice"]["alternatives"]
    for step in next(steps for steps in alternatives if steps[0]["act"] != "remove_cause"):
        target = nodes[step["nodes"][0]]
        if step["act"] == "look":
            follow(cluster, target)
        elif step["act"] == "power_off":
            assert target.nodeid == len(nodes)
            lose_power(cluster, target)
            wait_until(lambda: ": lost" in ask(cluster[1], "status", None)["summary"], TIMEOUT, "it is lost")
        else:
            aisctl(target, " ".join([*step["argv"][1:], "--yes"]))


@pytest.mark.parametrize(("mix", "direction"), [("aaa", "in"), ("aaa", "out"), ("aa", "in")])
def test_stall_is_shown_and_its_next_step_restores_service(tmp_path, mix, direction):
    need(mix)
    bad = len(mix)
    sender, lacking = (1, f"node{bad}") if direction == "in" else (bad, "node1")
    totem = {"token": 3000, "fail_recv_const": 1_000_000}  # the stall must outlast the commands
    settings = Settings(transport="knet", totem=totem, quorum={"two_node": int(bad == 2)})
    with Cluster(mix, tmp_path, settings) as cluster, Lines(cluster.network) as lines:
        first = cluster[1]
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(AMF)
        cluster.start()
        aisctl(first, "status --wait")
        aisctl(first, "kv put key before")  # the first use of durable state needs all nodes
        lines.set(bad, direction=direction, drops=(850, 1150))
        # A majority can go on writing until a message needs all members, as the move does.
        aisctl(cluster[sender], f"kv put key {'x' * 850}", None)
        error = ask(first, "service move web node2", 1)["error"]
        assert f"delivery to {lacking} is stalled" in error
        assert "membership" not in error
        assert f"messages do not reach {lacking}" in ask(first, "kv put key during", 1)["error"]
        for node in cluster.nodes.values():
            assert f"messages do not reach {lacking}" in aisctl(node, "status", 1)

        follow(cluster, first)
        wait_until(lambda: ask(first, "state", None)["state"] == "healthy", TIMEOUT / 2, first.log.text)
        aisctl(first, "kv put key after")
        assert aisctl(first, "kv get key").strip() == "after"
        wait_until(lambda: ask(first, "status", None)["services"][0]["active"], TIMEOUT, "web runs")
        assert "stalled" not in aisctl(first, "status", None)
