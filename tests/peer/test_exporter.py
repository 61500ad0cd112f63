"""aisexec-exporter on a corosync node and on an aisexec node of one ring."""

from __future__ import annotations

import subprocess
import sys

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.conftest import need, variant
from tests.harness.node import Node
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

PORT = "9674"
READ = "import sys, urllib.request as web; print(web.urlopen(sys.argv[1], timeout=10).read().decode())"


def metrics(node: Node) -> dict[str, dict[str, float]]:
    """Scrape a node and return {metric name: {label values, sorted by label name: value}}."""
    text = node.run([sys.executable, "-c", READ, f"http://127.0.0.1:{PORT}/metrics"])
    return {
        family.name.removeprefix("aisexec_"): {
            " ".join(value for _, value in sorted(sample.labels.items())): sample.value
            for sample in family.samples
        }
        for family in text_string_to_metric_families(text)
    }


@pytest.mark.parametrize("kind", [variant("stock"), "aisexec"])
def test_metrics_follow_the_state_of_the_daemon(rings, kind: str) -> None:
    need("as")
    cluster = rings.get("as", "knet")
    [node], [other] = cluster.of_kind(kind), cluster.of_kind("aisexec" if kind == "stock" else "stock")
    command = [sys.executable, "-m", "aisexec_tools.monitoring.exporter.command", "--port", PORT]
    exporter = node.popen([*command, "--state-dir", node.directory])
    assert exporter.stdout is not None
    assert exporter.stdout.readline() == f"aisexec-exporter: http://127.0.0.1:{PORT}/\n"
    wait_until(lambda: metrics(node)["up"] == {"": 1}, 10, "it has read the executive")
    found = metrics(node)
    assert found["quorate"] == {"": 1}
    assert found["node_joined"] == {"node1 1": 1, "node2 2": 1}
    assert found["link_up"] == {f"0 node{other.nodeid} {other.nodeid}": 1}
    assert found["totem_tokens"]["rx"] > 0
    assert found["node_state"][f"node{node.nodeid} {node.nodeid} online"] == 1
    # Metrics that corosync lacks are omitted.
    assert ("cpg_groups" in found) == (kind == "aisexec")
    other.kill()
    wait_until(lambda: metrics(node)["node_joined"][f"node{other.nodeid} {other.nodeid}"] == 0, 20, "it left")
    wait_until(lambda: metrics(node)["quorate"] == {"": 0}, 20, "it has lost quorum")
    unknown = f"node{other.nodeid} {other.nodeid} unknown"
    wait_until(lambda: metrics(node)["node_state"][unknown] == 1, 20, "it does not know the other's state")
    assert metrics(node)["cluster_health"]["healthy"] == 0
    node.stop()
    wait_until(lambda: metrics(node)["up"] == {"": 0}, 10, "it reports the daemon as down")


def test_public_address_is_served_with_a_warning(rings) -> None:
    need("as")
    node = rings.get("as", "knet")[1]
    command = [
        sys.executable, "-m", "aisexec_tools.monitoring.exporter.command", "--state-dir", node.directory,
    ]
    exporter = node.popen([*command, "--address", node.host.address], stderr=subprocess.STDOUT)
    assert exporter.stdout is not None
    url = f"http://{node.host.address}:9674/"
    assert exporter.stdout.readline() == f"aisexec-exporter: {url}\n"
    warning = exporter.stdout.readline()
    assert warning.startswith(f"aisexec-exporter: {url} has no authentication")
    assert "--certificate" in warning
