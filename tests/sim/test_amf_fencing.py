"""Fencing of lost nodes, and failover in two-node clusters and during maintenance."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.icmap import text
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.advice import confirm_off
from aisexec_tools.sim.cluster.history import Ended
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import Failover
from tests.harness.shared.sim.clusters import three, two
from tests.harness.shared.sim.configurations import FENCE, TWO, WEB
from tests.harness.shared.sim.fencing import AGENT
from tests.harness.shared.sim.records import events


@pytest.mark.parametrize("keys", [FENCE, AGENT], ids=["command", "agent"])
def test_two_node_cluster_fails_over_after_fencing(keys):
    cluster = two(keys)
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=10.0)
    assert cluster.fence_devices.switched == [("alpha", "off")]


def test_fence_race_is_won_by_the_node_running_services():
    cluster = two(FENCE)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    cluster.pass_time(1)
    cluster.partition([1], [2])
    cluster.pass_time(20)
    assert cluster.fence_devices.switched == [("alpha", "off")]
    assert cluster.running("web") == ["beta"]


def test_server_that_is_shutting_down_does_not_fence_its_peer():
    plan = parse((Path(__file__).parent / "found" / "ledger-leaving-node-resumes.plan").read_text())
    ends = [one for one in run(plan, trace=False).history.records if isinstance(one, Ended)]
    assert [(one.incarnation[0], one.how) for one in ends] == [(1, "leave")]


def test_failover_waits_for_fencing_to_succeed():
    cluster = three(FENCE)
    cluster.fence_devices.delay = 9.0
    cluster.partition([1], [2, 3])
    cluster.pass_time(8)
    assert "beta" not in cluster.running("web")
    assert cluster.runs("web", "beta", within=5.0)


def test_failed_fencing_is_retried():
    cluster = three(FENCE)
    cluster.fence_devices.fails = True
    cluster.node("alpha").end("lost")
    cluster.pass_time(30)
    assert cluster.running("web") == []
    assert "Waiting for fencing of alpha, which has failed so far" in cluster.why("web", at="beta")[-1]
    cluster.fence_devices.fails = False
    assert cluster.runs("web", "beta", within=60.0)


def test_gone_command_replaces_failed_fencing():
    cluster = two(FENCE)
    cluster.fence_devices.fails = True
    cluster.node("alpha").end("lost")
    cluster.pass_time(30)
    assert cluster.running("web") == []
    assert cluster.order(Operation.GONE, "beta", at="beta") == "the node is still a member of the cluster"
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)
    cluster.fence_devices.fails = False
    cluster.pass_time(70)
    assert cluster.fence_devices.switched == []


def test_expired_lease_suffices_if_fencing_is_not_required():
    cluster = three(FENCE, **{"amf.fence_required": text("no")})
    cluster.fence_devices.fails = True
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=7.0)


def test_fencing_fails_if_the_device_still_reports_on():
    cluster = three(AGENT)
    cluster.fence_devices.lies = True
    cluster.partition([1], [2, 3])
    cluster.pass_time(10)
    assert cluster.running("web") == [], "the lease has expired, but the node has not been fenced"
    cluster.fence_devices.lies = False
    assert cluster.runs("web", "beta", within=20.0)


def test_reboot_action_powers_the_node_off_and_then_on():
    cluster = three(AGENT, **{"amf.fence": text("fence_ipmilan action=reboot")})
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=5.0)
    assert cluster.wait(lambda: cluster.node("alpha").up, 2.0)
    cluster.settle(cluster.nodes)
    cluster.pass_time(5)
    assert cluster.running("web") == ["beta"]
    assert cluster.fence_devices.switched == [("alpha", "off"), ("alpha", "on")]


def test_partition_during_maintenance_stops_and_fences_nothing():
    cluster = three(FENCE)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.partition([1], [2, 3])
    cluster.pass_time(30)
    assert cluster.running("web") == ["alpha"]
    cluster.heal()
    cluster.settle(cluster.nodes)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    cluster.pass_time(10)
    assert cluster.running("web") == ["alpha"]
    assert cluster.fence_devices.switched == []
    ended = [one for one in cluster.history.records if getattr(one, "event", "") == "ended"]
    assert not ended


@pytest.mark.tier("all")
@pytest.mark.parametrize("where", ["cluster", "alpha"])
@pytest.mark.parametrize("after", [0.5, 2.5])
def test_maintenance_is_refused_in_a_partition_without_quorum(where, after):
    """The majority takes over when the lease expires, so the minority must have stopped by then."""
    cluster = three({})
    cluster.partition([1], [2, 3])
    cluster.pass_time(after)
    assert cluster.order(Operation.MAINTENANCE_ON, where).startswith("this node has no quorum")
    assert not cluster.wait(lambda: len(cluster.running("web")) > 1, 20.0)
    assert cluster.running("web") == ["beta"]


def test_node_lost_in_maintenance_keeps_its_services_until_declared_gone():
    cluster = three({})
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.partition([1], [2, 3])
    cluster.pass_time(10)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    cluster.pass_time(20)
    assert cluster.running("web") == ["alpha"]
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


@pytest.mark.parametrize("after", [0.01, 0.05])
def test_node_lost_before_it_learns_that_maintenance_has_ended_is_waited_for(after):
    """The token is held by the node that sent last, so the command is still ordered in the old ring."""
    cluster = three({})
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at="beta") == "OK"
    cluster.pass_time(after)
    cluster.partition([1], [2, 3])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 15.0)
    assert not cluster.engine("beta").table.maintenance


def test_one_of_two_nodes_keeps_its_services_when_its_peer_is_lost():
    """No node can take the service over, so it keeps running and is restarted if it fails."""
    cluster = two({})
    begin = cluster.now
    cluster.node("beta").end("lost")
    cluster.pass_time(30)
    assert cluster.running("web") == ["alpha"]
    assert not events(cluster, begin)
    cluster.node("alpha").guard.kill("web")
    assert cluster.runs("web", "alpha", within=0.5)
    cluster.node("beta").start()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert cluster.running("web") == ["alpha"]


def test_two_node_partition_causes_no_failover():
    both = WEB + "service db {\n run = /usr/bin/db\n nodes = beta alpha\n}\n"
    cluster = Failover(both, 2, quorum=TWO).start()
    assert cluster.runs("web", "alpha")
    assert cluster.runs("db", "beta")
    cluster.pass_time(1)
    begin = cluster.now
    cluster.partition([1], [2])
    cluster.pass_time(30)
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert not events(cluster, begin)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


def test_gone_command_allows_a_two_node_failover():
    cluster = two({})
    cluster.node("alpha").end("lost")
    cluster.pass_time(20)
    assert cluster.running("web") == []
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


def test_paused_node_of_two_keeps_its_services():
    """Its peer cannot take over, so the lease does not apply."""
    cluster = two({})
    begin = cluster.now
    cluster.node("alpha").pause()
    cluster.pass_time(30)
    cluster.node("alpha").resume()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert not events(cluster, begin)
    assert cluster.running("web") == ["alpha"]


def test_one_of_two_nodes_starting_alone_waits_until_its_peer_is_declared_gone():
    cluster = two({})
    for name in ("alpha", "beta"):
        cluster.node(name).end("lost")
    cluster.pass_time(10)
    cluster.node("beta").start()
    cluster.pass_time(30)
    assert not cluster.running("web")
    assert any("aisctl node confirm-off alpha" in line for line in cluster.why("web", at="beta"))
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=10.0)
    cluster.node("alpha").start()
    cluster.pass_time(10)
    assert cluster.running("web") == ["beta"]


def test_move_from_a_lost_node_is_refused_with_advice():
    cluster = two({})
    cluster.partition([1], [2])
    cluster.pass_time(5)
    assert cluster.order(Operation.SI_SWAP, "web", at="beta") == (
        f"it may still run on the lost node alpha. {confirm_off('alpha').text}"
    )


def test_node_whose_guard_was_killed_ignores_its_old_assignments():
    cluster = three({})
    since = cluster.now
    cluster.pass_time(0.1)
    cluster.node("alpha").guard.kill_guard()
    cluster.pass_time(5)
    assert [one.event for one in events(cluster, since)] == ["ended", "runs"]
