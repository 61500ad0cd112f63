"""The status gives usable advice while an operator changes MariaDB's password, or copies its data."""

import pytest

from aisexec.services.failover.amf.limits import PROBE_INTERVAL
from aisexec_ipc.status.advice import Fact
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.agents import PROMOTED
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")

END = "maintenance off --service db"


def let_monitor_report_a_primary(cluster, name, patch):
    agents = cluster.world.node(name).guard.software.agents
    patch.setattr(agents, "act", lambda component, action, env: (PROMOTED, ""))
    cluster.run(8)


@pytest.mark.parametrize("query_error", ["", "Access denied"], ids=["kept client", "new client"])
def test_refusal_names_the_failed_login(monkeypatch, query_error):
    with databases(2) as cluster:
        cluster.play("aisctl maintenance on --service db")
        cluster["node2"].query_error = query_error
        with monkeypatch.context() as patch:
            let_monitor_report_a_primary(cluster, "node2", patch)
            for text in cluster.text(END), cluster.text():
                assert "login to the replica on node2 fails" in text
                assert "accept the old one too" in text
        cluster["node2"].query_error = ""
        cluster.run(8)
        assert cluster.aisctl(END).status == 0


def test_writable_replica_has_been_promoted_by_hand(monkeypatch):
    with databases(2) as cluster:
        cluster.play("aisctl maintenance on --service db")
        cluster["node2"].is_writable = True
        let_monitor_report_a_primary(cluster, "node2", monkeypatch)
        assert "promoted by hand" in cluster.text(END)


@pytest.mark.tier("all")
def test_server_that_loads_a_dump_in_standby_only_degrades_the_service():
    with databases(2) as cluster:
        cluster.play("aisctl node standby node2", "settle")
        kernel, name = cluster.world.node("node2").guard.kernel, cluster["node2"].component
        kernel.start_workload(name, "")
        by_hand = kernel.workloads[name]
        cluster.run(PROBE_INTERVAL + 10)
        health = cluster.health()
        assert health.state is Health.DEGRADED
        assert [step.requires[0].fact for step in health.advice.steps] == [Fact.WORK_DONE]
        assert kernel.workloads[name] is by_hand
        cluster.play("aisctl node unstandby node2")
        assert cluster.wait(lambda: cluster.current() == ["node1", "node2"])
        assert kernel.workloads[name] is not by_hand
