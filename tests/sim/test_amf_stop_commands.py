"""Stop and cleanup commands: the guard runs them when the lease ends, and the takeover waits for them."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.cluster.service_lease import ServiceLease
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.configurations import FENCE

SERVICES = """
service web {
    run = /bin/container run
    stop = /bin/container stop
    stop = 4s
}
service plain {
    run = /bin/program
}
"""


def containers(cluster):
    return [name for name in NAMES[: cluster.count] if cluster.node(name).guard.kernel.workloads]


def started(keys=()):
    cluster = Failover(SERVICES, 3, keys).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def cut_off_alpha(cluster):
    """Return the nodes that have a container at the moment of the takeover."""
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: "beta" in containers(cluster), 30)
    return containers(cluster)


def test_takeover_waits_for_a_slow_stop_command_as_predicted():
    cluster = started()
    expected = {row.label: row.after / 1000 for row in cluster.what_if("alpha")}
    cluster.node("alpha").guard.inject("slow", "web", 1000)
    cut = cluster.now
    assert cut_off_alpha(cluster) == ["beta"]
    assert cluster.now - cut == pytest.approx(expected["web"], abs=0.5)


@pytest.mark.parametrize(
    ("lines", "seconds"),
    [("stop = /bin/halt", 30), ("stop = 5s", 0), ("cleanup = /bin/clean", 10), ("stop = x\ncleanup = y", 40)],
)
def test_stop_time_of_a_node_includes_its_commands(lines, seconds):
    cluster = Failover(f"service web {{\nrun = /bin/program\n{lines}\n}}").start()
    assert cluster.engine()._takeover.stop_times.of_node(1) == seconds


def test_node_that_returns_stops_a_container_that_it_should_not_run():
    cluster = started()
    gamma = cluster.node("gamma")
    gamma.leave()
    cluster.settle([1, 2])
    gamma.guard.kernel.start_workload("safComp=program,safSu=gamma,safSg=web,safApp=web", "")
    gamma.start()
    cluster.settle([1, 2, 3])
    assert cluster.wait(lambda: containers(cluster) == ["alpha"], 5)


def test_member_whose_stop_command_fails_is_fenced():
    cluster = started(FENCE)
    cluster.node("alpha").guard.inject("stuck", "web", 1000)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    assert cluster.runs("web", "beta", within=40)
    assert cluster.fence_devices.switched == [("alpha", "off")]


def test_search_for_strays_needs_no_lease(monkeypatch):
    cluster, expired = started(), []
    monkeypatch.setattr(ServiceLease, "_stop_services", expired.append)
    cluster.pass_time(2)
    gamma = cluster.node("gamma")
    gamma.leave()
    cluster.settle([1, 2])
    gamma.start()
    cluster.settle([1, 2, 3])
    assert not expired
