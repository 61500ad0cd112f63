"""A replicated service on real nodes of which one has a full state disk."""

import subprocess
from contextlib import suppress

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.ocf import installed_agent
from tests.harness.power import lose_power
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.small_disk import SmallDisk
from tests.harness.wait import wait_until

TIMEOUT = 60.0

AGENT = """\
#!/bin/sh
data=PLACE/$(crm_node -n)
case $1 in
meta-data) echo '<resource-agent><actions><action name="promote" timeout="60s"/>
    <action name="demote" timeout="60s"/><action name="start" timeout="60s"/></actions></resource-agent>' ;;
start)
    while [ -e "$data.slow" ]; do sleep 0.1; done
    echo replica >"$data.role"
    crm_attribute --promotion -v "$(cat "$data.rows")" ;;
promote) echo primary >"$data.role"; crm_node -n >>PLACE/promotions ;;
demote) echo replica >"$data.role" ;;
stop) rm -f "$data.role" ;;
monitor) [ -e "$data.role" ] || exit 7; grep -q replica "$data.role" || exit 8 ;;
esac
"""


@pytest.fixture
def cluster(tmp_path):
    need("aa")
    script = AGENT.replace("PLACE", str(tmp_path))
    settings = Settings(quorum={"two_node": 1}, extra=Fence(tmp_path).section)
    with installed_agent("Rows", script) as agent, Cluster("aa", tmp_path, settings) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(f"service db {{\n agent = {agent}\n standby = all\n}}\n")
            (tmp_path / f"node{node.nodeid}.rows").write_text("100")
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "none", cluster[1].state_dir], check=True)
        try:
            yield cluster
        finally:
            cluster[1].close()
            subprocess.run(["umount", "--lazy", cluster[1].state_dir], check=True)


@pytest.mark.tier("ci")
@pytest.mark.needs("mounts")
@pytest.mark.timeout(180)
def test_primary_with_a_full_state_disk_is_promoted_again(cluster, tmp_path):
    first, second = cluster.nodes.values()
    promotions = tmp_path / "promotions"
    cluster.start()
    first.log.wait_for("db on node1: active", TIMEOUT)
    with suppress(OSError):
        (first.state_dir / "ballast").write_bytes(bytes(64 << 20))
    lose_power(cluster, second)
    first.log.wait_for("Fenced node2", TIMEOUT)
    (tmp_path / "node1.rows").write_text("600")
    lose_power(cluster, first)

    for role in tmp_path.glob("*.role"):
        role.unlink()
    (tmp_path / "node2.slow").touch()
    for nodeid in cluster.nodes:
        cluster.network.plug_in(nodeid)
    cluster.start()
    wait_until(lambda: "Cannot write to" in first.log.text(first.started_at), TIMEOUT, first.log.text)
    (tmp_path / "node2.slow").unlink()
    wait_until(lambda: len(promotions.read_text().split()) > 1, TIMEOUT, first.log.text)
    assert promotions.read_text().split() == ["node1", "node1"]


@pytest.mark.tier("all")
@pytest.mark.needs("mounts")
def test_what_if_names_the_full_disk_that_a_promotion_would_wait_for(tmp_path):
    need("aaa")
    script = AGENT.replace("PLACE", str(tmp_path))
    with installed_agent("Rows", script) as agent, Cluster("aaa", tmp_path, Settings()) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(f"service db {{\n agent = {agent}\n standby = all\n}}\n")
            (tmp_path / f"node{node.nodeid}.rows").write_text(str(100 - node.nodeid))
        disk = SmallDisk(cluster[3], "64m")
        cluster.start()
        cluster[1].log.wait_for("db on node1: active", TIMEOUT)

        def prediction():
            return aisctl(cluster[2], "node what-if node1", None)

        wait_until(lambda: "node2" in prediction(), TIMEOUT, prediction)
        disk.leave_room(0)
        wait_until(lambda: "state directory on node3 is not writable" in prediction(), TIMEOUT, prediction)
