"""Tests encrypted rings on real networks against replays, wrong keys and unencrypted nodes."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from tests.conftest import NewCluster, variant
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.eavesdropper import Eavesdropper
from tests.harness.node import Node
from tests.harness.scenarios import Group, wait_traffic
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

LINE = 15
"""The timeout for a log line that the next JOIN message triggers, in seconds."""


@pytest.fixture
def keys(tmp_path: Path) -> list[Path]:
    made = [tmp_path / name for name in ("authkey", "another")]
    for path in made:
        path.write_bytes(os.urandom(256))
        path.chmod(0o400)
    return made


def secured(transport: str, **totem: object) -> Settings:
    return Settings(transport, {"token": 1000, "secauth": "on", **totem}, logging={"debug": "on"})


def change(node: Node, pattern: str, replacement: str) -> None:
    """Replace a pattern in the node's configuration. It takes effect at the next start."""
    text, count = re.subn(pattern, replacement, node.configuration.read_text())
    assert count == 1
    node.configuration.write_text(text)


def gathered(node: Node, since: int) -> str:
    """Return the log lines that show a membership change starting or completing."""
    lines = node.log.text(since).splitlines()
    return "\n".join(line for line in lines if re.search("entering GATHER|A new membership", line))


def assert_undisturbed(cluster: Cluster, group: Group, marks: dict[int, int]) -> None:
    """Send messages, and assert that no node has started a membership change since its mark."""
    group.send_all(20, 10, 2000)
    group.wait_sent()
    for nodeid, node in cluster.nodes.items():
        assert not gathered(node, marks[nodeid])


def marks(cluster: Cluster) -> dict[int, int]:
    return {nodeid: node.log.mark() for nodeid, node in cluster.nodes.items()}


@pytest.mark.tier("all")
@pytest.mark.parametrize("transport", ["udpu", "udp"])
def test_replayed_traffic_changes_nothing(
    transport: str, new_cluster: NewCluster, keys: list[Path], tmp_path: Path
) -> None:
    """The nodes use different crypto libraries. Their traffic is recorded and replayed to all of them."""
    cluster = new_cluster("aaa", secured(transport, keyfile=keys[0]))
    change(cluster[2], "version: 2", "version: 2\n    crypto_model: pycryptodome")
    with Eavesdropper(cluster.network) as eavesdropper:
        ring = cluster.start()
        group = Group(cluster, tmp_path)
        group.send_all(100, 10, 3000)
        group.wait_sent()
        assert eavesdropper.count() > 300
        assert eavesdropper.find(group.name) == 0
        assert "(pycryptodome) crypto: aes256" in cluster[2].log.text()

        # Replay into the ring that was recorded.
        before = marks(cluster)
        group.send_all(0, 100, 1000, 2000)
        assert eavesdropper.replay() > 500
        wait_traffic(group.programs.values())
        group.stop_sending()
        assert_undisturbed(cluster, group, before)
        assert {node.membership() for node in cluster.nodes.values()} == {ring}
        for node in cluster.nodes.values():
            assert len(re.findall("somebody replays", node.log.text(before[node.nodeid]))) <= 8

        # Replay into a ring in which one node has lost its state, including its ring id.
        group.finish()
        cluster[2].kill()
        cluster.wait_formed((1, 3))
        for file in cluster[2].state_dir.iterdir():
            file.unlink()
        cluster[2].start()
        assert eavesdropper.replay() > 500
        cluster.wait_formed()
        group = Group(cluster, tmp_path)
        before = marks(cluster)
        assert eavesdropper.replay() > 500
        assert_undisturbed(cluster, group, before)

        # Replay into a new ring of the same nodes.
        group.finish()
        for node in cluster.nodes.values():
            node.kill()
            for file in node.state_dir.iterdir():
                file.unlink()
        for node in cluster.nodes.values():
            node.start()
        assert eavesdropper.replay() > 500
        cluster.wait_formed()
        group = Group(cluster, tmp_path)
        before = marks(cluster)
        assert eavesdropper.replay() > 500
        assert_undisturbed(cluster, group, before)
        group.finish()
    for node in cluster.nodes.values():
        assert not re.search("Traceback|invalid digest", node.log.text())


@pytest.mark.tier("all")
@pytest.mark.parametrize("transport", ["udpu", variant("udp")])
def test_two_keys_make_two_rings(
    transport: str, new_cluster: NewCluster, keys: list[Path], tmp_path: Path
) -> None:
    """The rings stay separate although every nodelist names all nodes."""
    cluster = new_cluster("aaaa", secured(transport, keyfile=keys[0]))
    for nodeid in (3, 4):
        change(cluster[nodeid], str(keys[0]), str(keys[1]))
    for node in cluster.nodes.values():
        node.start()
    cluster.wait_formed((1, 2))
    cluster.wait_formed((3, 4))
    for node in cluster.nodes.values():
        # The other ring's representative keeps sending merge detection messages.
        address = re.escape(cluster[3 if node.nodeid < 3 else 1].host.address)
        says = f"invalid digest... ignoring. It came from {address}, whose key differs from the key of"
        node.log.wait_for(says, LINE)
        assert len(re.findall(says, node.log.text())) == 1
    before = marks(cluster)
    groups = [Group(cluster, tmp_path, nodeids) for nodeids in ((1, 2), (3, 4))]
    for group in groups:
        group.send_all(100, 10, 2000)
    for group in groups:
        group.wait_sent()
        group.finish()
    for nodeid, node in cluster.nodes.items():
        assert not gathered(node, before[nodeid])

    # With the other ring's key, the node joins that ring.
    cluster[2].stop()
    change(cluster[2], str(keys[0]), str(keys[1]))
    cluster[2].start()
    cluster.wait_formed((2, 3, 4))


@pytest.mark.parametrize("transport", ["udp", variant("udpu")])
def test_sober128_carries_a_ring_and_keeps_out_other_keys(
    transport: str, new_cluster: NewCluster, keys: list[Path], tmp_path: Path
) -> None:
    sober = secured(transport, keyfile=keys[0], crypto_cipher="sober128", crypto_hash="sha1")
    cluster = new_cluster("aaaa", sober)
    change(cluster[4], str(keys[0]), str(keys[1]))
    with Eavesdropper(cluster.network) as eavesdropper:
        for node in cluster.nodes.values():
            node.start()
        cluster.wait_formed((1, 2, 3))
        cluster.wait_formed((4,))
        group = Group(cluster, tmp_path, (1, 2, 3))
        before = marks(cluster)
        group.send_all(100, 10, 3000)
        group.wait_sent()
        assert eavesdropper.count() > 300
        assert eavesdropper.find(group.name) == 0
        assert eavesdropper.replay() > 300
        assert_undisturbed(cluster, group, before)
        group.finish()
    assert "crypto: sober128 (SOBER-128 with HMAC-SHA1, pycryptodome" in cluster[1].log.text()
    cluster[4].log.wait_for("invalid digest", LINE)


def test_encryption_mismatch_is_logged_on_both_sides(new_cluster: NewCluster, keys: list[Path]) -> None:
    """Nodes 1 and 2 encrypt, while node 3 and a corosync node do not. They form two rings."""
    cluster = new_cluster("aaas", secured("udpu", keyfile=keys[0]))
    for nodeid in (3, 4):
        change(cluster[nodeid], "secauth: on", "secauth: off")
    for node in cluster.nodes.values():
        node.start()
    cluster.wait_formed((1, 2))
    cluster.wait_formed((3, 4))
    # The representatives, nodes 1 and 3, keep sending merge detection messages.
    for nodeid in (1, 2):
        cluster[nodeid].log.wait_for(
            r"from 10\.77\.0\.3 that cannot be used: it is not encrypted .*corosync 3", LINE
        )
    cluster[3].log.wait_for(
        r"Dropped a frame from 10\.77\.0\.1: it is encrypted or authenticated by aisexec", LINE
    )
    cluster[4].log.wait_for(r"Message received from 10\.77\.0\.1.* has bad magic number", LINE)
    cluster[3].log.wait_for("warning: frames are neither encrypted nor authenticated", LINE)
    assert wait_until(lambda: cluster[1].membership() != cluster[3].membership(), LINE, "two rings")
