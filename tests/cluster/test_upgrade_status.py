"""A ring with a member of the previous release shows the same status on all nodes."""

import pytest

from libais import amf_admin
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.upgrade import upgrade_node
from tests.harness.wait import wait_until

TIMEOUT = 40.0

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

CHECKED = """
service {name} {{
    run = /bin/sleep 1000
    check = /bin/sh -c "test ! -e {flag} || {{ echo {output}; exit 1; }}"
    every = 1s
    fall = 100
    nodes = {node}
}}
"""
OUTPUTS = {"plain": "database is busy: 3 locks", "phrase": "database is still busy: 3 locks"}


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_both_releases_agree_whatever_a_check_prints(new_cluster, tmp_path):
    flag = tmp_path / "busy"
    settings = Settings("knet", {"token": RESTART_TOKEN}, quorum={"two_node": 1}, checkout=released())
    cluster = new_cluster("aa", settings)
    text = "".join(
        CHECKED.format(name=f"{kind}{nodeid}", flag=flag, output=output, node=f"node{nodeid}")
        for kind, output in OUTPUTS.items()
        for nodeid in cluster.nodes
    )
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(text)
    cluster.start()

    def status(nodeid):
        with inside(cluster[nodeid]), amf_admin.Handle(retry_for=TIMEOUT) as handle:
            services = handle.health().services
        return {one.name: (one.state.value, one.reason, one.next_step) for one in services}

    def await_status(text):
        def is_shown():
            found = status(1)
            wanted = dict.fromkeys(("plain1", "plain2", "phrase1", "phrase2"), "degraded")
            states = {name: state for name, (state, reason, _) in found.items() if text in reason}
            return states == wanted and found == status(2)

        wait_until(is_shown, TIMEOUT, lambda: f"{status(1)}\n{status(2)}")

    for nodeid in cluster.nodes:
        upgrade_node(cluster, nodeid)
        await_status("no failover target")
        flag.touch()
        await_status("3 locks")
        flag.unlink()
    assert not any("Dropped" in node.log.text(0) for node in cluster.nodes.values())
