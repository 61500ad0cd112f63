"""A primary whose daemon has restarted while maintenance deferred a change stops before its replica."""

import signal
import sys

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import RESTART_TOKEN
from tests.harness.ocf import installed_agent
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.wait import wait_until

TIMEOUT = 60.0

AGENT = """\
#!/bin/sh
node=$OCF_RESKEY_CRM_meta_on_node
role=PLACE/$node.role
note() { echo "$node $*" >>PLACE/calls; }
end_writes() { if grep -qs primary "$role"; then sleep 2; note "ends its writes"; fi; }
case $1 in
meta-data) echo '<resource-agent><parameters><parameter name="port"/></parameters>
    <actions><action name="notify" timeout="20s"/></actions></resource-agent>' ;;
start) echo replica >"$role"; crm_attribute --promotion -v "$([ $node = node1 ] && echo 10 || echo 1)" ;;
promote) echo primary >"$role"; note "promote $OCF_RESKEY_port" ;;
demote) note demote; end_writes; echo replica >"$role" ;;
stop) note "stop $OCF_RESKEY_port"; end_writes; rm -f "$role" ;;
notify) note "$OCF_RESKEY_CRM_meta_notify_type-$OCF_RESKEY_CRM_meta_notify_operation" ;;
monitor) [ -e "$role" ] || exit 7; grep -q replica "$role" || exit 8 ;;
esac
"""


def configure(cluster, agent, port):
    text = f"service db {{\n agent = {agent} port={port}\n standby = all\n}}\n"
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(text)


@pytest.mark.tier("all")
@pytest.mark.timeout(180)
def test_inherited_primary_is_demoted_before_its_replica_stops(tmp_path):
    need("aa")
    log = tmp_path / "calls"
    log.touch()
    settings = Settings(totem={"token": RESTART_TOKEN}, quorum={"two_node": 1})
    script = AGENT.replace("PLACE", str(tmp_path))
    with installed_agent("Roles", script) as agent, Cluster("aa", tmp_path, settings) as cluster:
        configure(cluster, agent, port=1)
        cluster.start()
        wait_until(lambda: "post-promote" in log.read_text(), TIMEOUT, cluster[1].log.text)
        aisctl(cluster[1], "status --wait")
        (primary,) = (one for one in cluster.nodes.values() if f"node{one.nodeid} promote" in log.read_text())
        (replica,) = (one for one in cluster.nodes.values() if one is not primary)

        aisctl(replica, "maintenance on")
        configure(cluster, agent, port=2)
        replica.run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
        primary.signal(signal.SIGTERM)
        primary.wait()
        primary.start()
        cluster.wait_formed()
        log.write_text("")
        aisctl(replica, "maintenance off")
        wait_until(lambda: "promote 2" in log.read_text(), TIMEOUT, primary.log.text)
        calls = log.read_text().splitlines()

    first, second = f"node{primary.nodeid}", f"node{replica.nodeid}"
    demotion = [f"{second} pre-demote", f"{first} demote", f"{first} ends its writes"]
    expected = [*demotion, f"{second} post-demote", f"{second} stop 1"]
    assert [call for call in dict.fromkeys(calls) if call in expected] == expected, calls
    assert f"{first} stop 1" in calls, "the stop has the old parameters"
