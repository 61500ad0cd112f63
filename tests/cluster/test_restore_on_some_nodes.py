"""All keys are deleted by mistake, and a backup is restored on only some of the real nodes."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from aisexec.host.state import JOURNAL_FOLDER
from aisexec_ipc import kv as wire
from libais import kv
from tests.harness.config_file import Settings
from tests.harness.full_store import served
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, wait_until
from tests.harness.shared.cluster.aisctl import AISCTL, aisctl, ask
from tests.harness.shared.cluster.state_command import run

pytestmark = [pytest.mark.tier("ci"), pytest.mark.timeout(300)]

TOTEM = {"token": 1000, "token_coefficient": 0}
QUORUM = {"provider": "corosync_votequorum"}
SAVED, LATER = [b"a", b"b"], []


def call(node, request):
    with inside(node), kv.Handle(retry_for=TIMEOUT) as store:
        return served(store, request)


def keys_on(node):
    return [entry.key for entry in call(node, wire.Range(b"\0", wire.TO_THE_END)).entries]


def keys_kept_aside(node):
    folder = node.state_dir / JOURNAL_FOLDER / "replaced-1"
    wait_until(folder.exists, TIMEOUT, "the old journal is kept")
    (store,) = ask(node, f"state list --file {folder}")["items"]
    return store["parts"]


def restore_after_a_mistake(cluster, restored, file):
    cluster.start()
    for key in SAVED:
        call(cluster[1], wire.Put(key, b"1"))
    wait_until(lambda: "2 keys" in run(cluster[1], "backup", "--yes", file), TIMEOUT, "a backup of the keys")
    call(cluster[1], wire.Delete(b"\0", wire.TO_THE_END))
    for node in cluster.nodes.values():
        wait_until(lambda node=node: len(run(node, "show", "kv").splitlines()) < 2, TIMEOUT, "the deletion")
    for node in cluster.nodes.values():
        node.stop()
    for nodeid in restored:
        shutil.rmtree(cluster[nodeid].state_dir / JOURNAL_FOLDER)
        run(cluster[nodeid], "restore", "--yes", file)


def start_together(cluster):
    """Let the last node, which is not restored, be in the first ring that has quorum."""
    *others, last = cluster.nodes.values()
    last.start()
    for node in others:
        node.start()
    cluster.start()


@pytest.mark.parametrize(
    ("mix", "way"),
    [
        pytest.param("aaa", 0, id="three keep the backup"),
        pytest.param("aaa", 1, id="three keep the other state", marks=pytest.mark.tier("all")),
        pytest.param("aa", 0, id="two keep the backup", marks=pytest.mark.tier("all")),
        pytest.param("aa", 1, id="two keep the other state"),
    ],
)
def test_cluster_waits_and_asks(new_cluster, tmp_path, mix, way):
    cluster = new_cluster(mix, Settings(totem=TOTEM, quorum=QUORUM | {"two_node": int(mix == "aa")}))
    *restored, other = cluster.nodes
    restore_after_a_mistake(cluster, restored, tmp_path / "backup")
    start_together(cluster)
    for node in cluster.nodes.values():
        wait_until(lambda node=node: "your choice" in aisctl(node, "state", None), TIMEOUT, "the question")
    assert "durable state: failed" in aisctl(cluster[1], "status", None)
    ways_out = ask(cluster[1], "state status", 1)["advice"]["alternatives"]
    assert len(ways_out) == 2
    (step,) = ways_out[way]
    chosen = cluster[int(step["nodes"][0].removeprefix("node"))]
    assert "resumed without the state of node" in aisctl(chosen, " ".join([*step["argv"][1:], "--yes"]))
    assert [keys_on(node) for node in cluster.nodes.values()] == [(SAVED, LATER)[way]] * len(mix)
    for nodeid in ([other], restored)[way]:
        assert keys_kept_aside(cluster[nodeid]) == len((LATER, SAVED)[way])
        assert "keeps its own in journal/replaced-N" in cluster[nodeid].log.text()


@pytest.mark.tier("all")
def test_choice_against_the_backup_names_the_absent_node(new_cluster, tmp_path):
    cluster = new_cluster("aaa", Settings(totem=TOTEM, quorum=QUORUM))
    restore_after_a_mistake(cluster, [1], tmp_path / "backup")
    cluster[1].start()
    cluster[2].start()
    wait_until(lambda: "your choice" in aisctl(cluster[2], "state", None), TIMEOUT, "the question")
    choice = cluster[2].popen([AISCTL, "state", "go-on", "--yes"], stderr=subprocess.PIPE)
    assert "now waits for node 3, which may have newer data" in choice.communicate(timeout=TIMEOUT)[1]
    assert choice.returncode == 1
    assert "resumed without node 3" in aisctl(cluster[2], "state go-on --yes")
    assert keys_on(cluster[1]) == LATER
    assert keys_kept_aside(cluster[1]) == len(SAVED)
