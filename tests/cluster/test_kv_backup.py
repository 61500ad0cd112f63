"""A backup of the key-value store, restored on real nodes under a client that keeps running."""

from __future__ import annotations

import shutil
import time

import pytest

import libais
from aisexec.host.state import JOURNAL_FOLDER
from aisexec_ipc import kv as wire
from aisexec_tools.aisctl.main import main
from aisexec_tools.common import stored
from aisexec_tools.testing import Cluster, dev_node, why_no_cluster
from libais import kv
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


def header_of(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        return cluster.kv.call(wire.Status()).header


def check_restores(nodes, tmp_path, monkeypatch):
    file = str(tmp_path / "backup")
    monkeypatch.chdir(tmp_path)  # a restore enters the state directory

    def run(node, action):
        monkeypatch.setattr(stored, "state_directory", lambda: str(node.directory))
        with node.selected():
            assert main(["state", action, file, "--yes"]) == 0

    with nodes[0].selected(), libais.connect(timeout=TIMEOUT) as cluster:
        store = cluster.kv
        lease = store.lease(10 * TIMEOUT)
        store.put("kept", "1" * (wire.REQUEST_BYTES_MAX - len("kept")), lease=lease)
        kept = store.get("kept")
        run(nodes[0], "backup")
        for _ in range(2):  # the second restore must not repeat the revisions of the first
            store.call(wire.Advance(0))
            watch = store.watch("", prefix=True)
            seen, before = store.put("later", ""), header_of(nodes[0])
            assert watch.get(TIMEOUT).entry.mod_revision == seen
            for node in nodes:
                node.stop()
            wait_until(lambda seen=seen: time.time_ns() > seen, TIMEOUT, "a second has passed since the jump")
            for node in nodes:
                shutil.rmtree(node.directory / JOURNAL_FOLDER)
                run(node, "restore")
                node.start(wait=False)
            found = store.list()
            assert found.entries == (kept,)
            assert found.revision > seen
            ((cluster_id, revision),) = {(one.cluster, one.revision) for one in map(header_of, nodes)}
            assert (cluster_id != before.cluster, revision) == (True, found.revision)
            with pytest.raises(kv.CompactedError):
                watch.get(TIMEOUT)
            with pytest.raises(kv.CompactedError):
                store.get("kept", revision=seen)
        lease.revoke()
        assert store.list().total == 0


def test_restore_on_one_node(tmp_path, monkeypatch):
    with dev_node() as node:
        check_restores([node], tmp_path, monkeypatch)


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
def test_restore_on_three_nodes(tmp_path, monkeypatch):
    if reason := why_no_cluster():
        pytest.skip(reason)
    with Cluster() as cluster:
        check_restores(cluster.nodes, tmp_path, monkeypatch)
