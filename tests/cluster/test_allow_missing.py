"""`--allow-missing` on real nodes, of which one runs the previous release."""

import sys

import pytest

from aisexec.services.base.accepted import STATE_FILE
from tests.harness.config_file import Settings, encryption
from tests.harness.node import TIMEOUT, python_of
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.upgrade import upgrade_node
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.executed, pytest.mark.timeout(BUILD_TIMEOUT + 120)]


def accepted(node):
    return [key for path in node.directory.rglob(STATE_FILE) for key in path.read_text().split()]


def test_both_releases_accept_a_shown_finding_with_the_same_key(new_cluster, tmp_path):
    totem = {"token": 3000, **encryption(tmp_path / "key")}
    quorum = {"provider": "corosync_votequorum", "two_node": 1}
    cluster = new_cluster("aa", Settings("knet", totem, quorum, checkout=released()))
    cluster.start()
    upgrade_node(cluster, 2)
    draft, text = tmp_path / "draft", ""
    for nodeid, python in ((1, python_of(released())), (2, sys.executable)):
        text += f"service job{nodeid} {{\nrun = /usr/bin/gone{nodeid}\n}}\n"
        draft.write_text(text)
        aisctl = [python, "-P", "-m", "aisexec_tools.aisctl"]
        cluster[nodeid].run([*aisctl, "config", "apply", str(draft), "--yes", "--allow-missing"])
    wait_until(lambda: len(accepted(cluster[2])) == 2, TIMEOUT, "the new node's keys")
    wait_until(lambda: accepted(cluster[1]) == accepted(cluster[2]), 2 * TIMEOUT, "the old node's keys")
    assert len(accepted(cluster[1])) == 2
