"""Two nodes with corosync-qnetd, configured by `aisctl init`, lose the standby of a replicated service."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.needs import missing
from tests.drop_in.qdevice import ADDRESS, QuorumDevice
from tests.harness.agents import STATEFUL_AGENT, STATEFUL_SERVICE
from tests.harness.wait import wait_until

TIMEOUT = 60.0


def configure(cluster: DropInCluster) -> None:
    """Give both nodes the files of `aisctl init`. The test's qnetd has no certificates."""
    command = f"aisctl init --quorum-device {ADDRESS}"
    cluster.init(command, lambda text: text.replace("net {", "net {\ntls: off"))
    for node in cluster.nodes.values():
        node.machine.path("etc/corosync/amf.conf").write_text(STATEFUL_SERVICE)


@pytest.mark.parametrize("standby", [1, 2])
@pytest.mark.parametrize("fault", ["stop", "power", "cable"])
def test_service_has_one_primary_after_losing_its_standby(tmp_path: Path, fault: str, standby: int) -> None:
    if reason := missing("qdevice", "aa") or (
        not STATEFUL_AGENT.exists() and "needs pacemaker-resource-agents"
    ):
        pytest.skip(reason)
    with DropInCluster("aa", tmp_path) as cluster:
        primary, device = 3 - standby, QuorumDevice(cluster, tmp_path)

        def role(nodeid: int) -> str:
            try:
                return cluster[nodeid].machine.path("run/state").read_text().strip()
            except FileNotFoundError:
                return ""

        def aisctl(nodeid: int, *words: str) -> tuple[int, str]:
            return cluster[nodeid].machine.call([sys.executable, "-m", "aisexec_tools.aisctl", *words])

        configure(cluster)
        device.start_server()
        cluster.start()
        for nodeid in cluster.nodes:
            device.start(nodeid)
        device.wait_votes(dict.fromkeys(cluster.nodes, (3, True, "A,V,NMW")))
        cluster.wait_for(lambda: {role(1), role(2)} == {"Promoted", "Unpromoted"}, TIMEOUT, "a primary")
        if role(primary) != "Promoted":
            aisctl(1, "service", "move", "db", f"node{primary}")
        cluster.wait_for(
            lambda: (role(primary), role(standby)) == ("Promoted", "Unpromoted"), TIMEOUT, "moved"
        )
        cluster.wait_for(lambda: aisctl(primary, "status")[0] == 0, TIMEOUT, "a current standby")

        log = cluster[primary].machine.path("var/log/corosync/executive")
        start = len(log.read_text())
        if fault == "stop":
            cluster[standby].stop()
        elif fault == "power":
            cluster.network.unplug(standby)  # otherwise the kernel would close the connection to qnetd
            cluster[standby].machine.cut_power()
        else:
            cluster.partition({1}, {2})

        # If both nodes reach qnetd, it votes for the lower node id.
        survivor = 1 if fault == "cable" else primary
        if survivor != primary:
            wait_until(lambda: role(survivor) == "Promoted", TIMEOUT, cluster[survivor].log_end)
            assert role(primary) == ""
        device.wait_votes({survivor: (2, True, "A,V,NMW")})
        why = "service", "why", "db"
        cluster.wait_for(lambda: "degraded" in aisctl(survivor, *why)[1], TIMEOUT, "it serves alone")
        assert role(survivor) == "Promoted"
        if survivor == primary:
            assert "Members left" in log.read_text()[start:]
            assert "lease expired" not in log.read_text()[start:]
