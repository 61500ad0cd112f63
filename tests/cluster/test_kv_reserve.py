"""The previous release with a store that has grown into the reserve."""

import os
import shutil
import subprocess

import pytest

import libais
from aisexec.host.state import JOURNAL_FOLDER
from aisexec_ipc import kv
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import python_of
from tests.harness.released import BUILD_TIMEOUT, released

pytestmark = [pytest.mark.tier("all"), pytest.mark.executed, pytest.mark.timeout(BUILD_TIMEOUT + 300)]

VALUE = bytes(1024 * 1024)
COUNT = kv.STORE_BYTES_MAX // len(VALUE) + 1
LOAD_TIMEOUT = 90


def call(node, request):
    with inside(node), libais.connect(timeout=LOAD_TIMEOUT) as connection:
        return connection.kv.call(request).result


def state_command(node, checkout, *words):
    assert str(node.state_dir) in node.configuration.read_text()
    command = [str(word) for word in (python_of(checkout), "-m", "aisexec_tools.aisctl", "state", *words)]
    environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
    subprocess.run(node.host.enter(command), cwd=checkout, env=environment, check=True)


def test_previous_release_copies_and_restores_the_whole_store(new_cluster, tmp_path):
    old, backup = released(), tmp_path / "backup"
    quorum = {"provider": "corosync_votequorum", "two_node": 1}
    cluster = new_cluster("aa", Settings("udpu", {"token": 5000}, quorum))
    cluster.start()
    for number in range(COUNT):
        call(cluster[1], kv.Put(b"%d" % number, VALUE))
    state_command(cluster[1], old, "backup", backup)
    for replaced, is_restore in ([2], False), ([1, 2], True):
        for node in (cluster[nodeid] for nodeid in replaced):
            node.stop()
            if not is_restore:
                call(cluster[1], kv.Put(b"0", VALUE))  # node 1 continues alone
            shutil.rmtree(node.state_dir / JOURNAL_FOLDER)
            if is_restore:
                state_command(node, old, "restore", "--yes", backup)
        cluster[2].install(old)
        cluster.start()
        for node in cluster.nodes.values():
            assert call(node, kv.Status()).keys == COUNT
            call(node, kv.Put(b"new"))
            assert call(node, kv.Delete(b"new")).total == 1
    cluster[2].stop()
    cluster[2].install(None)
    cluster.start()
    assert call(cluster[2], kv.Status()).keys == COUNT
    assert call(cluster[2], kv.Delete(b"0")).total == 1
