"""Routine work on a primary: its hook follows each restart, and an edit that removes it is announced."""

import pytest

from aisexec.config.types.options import AMF_CONF
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.notifier import BEGINS
from tests.conftest import variant
from tests.harness.shared.sim.databases import databases

HOOK = "on_active = /bin/active"


def hook_runs(cluster, service="db"):
    """Return the node of each run of the service's hook."""
    records = (one for one in cluster.world.site.history.records if isinstance(one, Notified))
    begun = (one for one in records if one.event == BEGINS and one.content[0] == f"hook={service}")
    return [one.incarnation[0] for one in begun]


def restart(cluster):
    assert cluster.aisctl("service restart db").status == 0


def restart_in_maintenance(cluster):
    assert cluster.aisctl("maintenance on --service db").status == 0
    server = cluster["node1"]
    server._begin()
    server.promote()
    cluster.run(5)
    assert hook_runs(cluster) == [1]
    assert cluster.aisctl("maintenance off --service db").status == 0


def roll_back_a_move(cluster):
    cluster.play("fail node2 promote")
    assert cluster.aisctl("service move db node2").status == 1


@pytest.mark.tier("all")
@pytest.mark.parametrize("agent", ["mariadb", variant("redis")])
@pytest.mark.parametrize("act", [restart, restart_in_maintenance, roll_back_a_move])
def test_hook_runs_once_for_each_start_or_promotion_of_the_primary(agent, act):
    with databases(2, agent, lines=("every = 2s", "address = 192.0.2.26/24", HOOK)) as cluster:
        cluster.run(5)
        assert hook_runs(cluster) == [1]
        act(cluster)
        cluster.run(10)
        assert cluster.primary == "node1"
        assert hook_runs(cluster) == [1, 1]


@pytest.mark.tier("all")
def test_restart_of_a_replica_or_of_another_service_runs_no_hook():
    with databases(lines=("every = 2s", HOOK)) as cluster:
        cluster.world.services["web"] = ["run = /bin/web", HOOK]
        cluster.play("aisctl config apply amf.conf", "settle")
        for name in ("web", "db/node2"):
            assert cluster.aisctl(f"service restart {name}").status == 0
        cluster.run(10)
        assert (len(hook_runs(cluster)), len(hook_runs(cluster, "web"))) == (1, 1)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("nodes", "is_announced"), [("node2 node3", True), ("node1 node3", False)])
def test_preview_advises_a_move_before_the_primary_leaves_nodes(nodes, is_announced):
    with databases(3) as cluster:
        cluster.world.services["db"].append(f"nodes = {nodes}")
        files = {AMF_CONF: cluster.world.amf_conf}
        node = cluster.world.node("node3")
        command = cluster.world.terminal.run(node, "aisctl", "config", "apply", AMF_CONF, given=files)
        preview = " ".join(f"{command.output} {command.errors}".split())
        assert ("db loses its primary on node1, and will be down" in preview) is is_announced, preview
        assert ("aisctl service move db NODE" in preview) is is_announced
