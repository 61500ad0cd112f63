"""A ring that passes the token but not all messages says so, and its next step restores service."""

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.totem.core import State
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.advice import Act
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.network import Fault
from tests.harness.failover import NAMES
from tests.harness.shared.sim.alerts import started
from tests.harness.shared.sim.fencing import AGENT

MESSAGE = b"x" * 900


def stall(cluster, sender, is_bad):
    cluster.drop = lambda source, target, frame: MESSAGE in frame and is_bad(source, target)
    cluster.say(sender, MESSAGE, safe=True)
    cluster.pass_time(8)
    return cluster


def advised(cluster, kind, *names):
    """Return the nodes of all steps of a kind that the named nodes, by default all, advise."""
    notices = [cluster.health(name).stall for name in names or NAMES[: cluster.count]]
    return {node for one in notices for step in one.advice.steps if step.act is kind for node in step.nodes}


def assert_serves(cluster, name):
    assert cluster.runs("web", name)
    cluster.pass_time(3)
    health = cluster.health(name)
    assert (health.stall, health.durable.state) == (None, Health.HEALTHY)


@pytest.mark.parametrize(("sender", "end"), [(2, 1), (3, 1), (1, 0)], ids=["in", "in-resent", "out"])
def test_every_status_leads_to_the_node_with_the_bad_line(sender, end):
    cluster = stall(started(), sender, lambda *ends: ends[end] == 1)
    for name in NAMES[:3]:
        health = cluster.health(name)
        assert health.state is Health.DEGRADED
        assert f"do not reach {'alpha' if end else 'beta'}" in health.lock_problems[0].reason
        assert advised(cluster, Act.POWER_OFF, name, *advised(cluster, Act.LOOK, name)) == {"alpha"}
    cluster.node("alpha").power_off()
    assert_serves(cluster, "beta")


def test_receiver_is_not_blamed_for_one_loss_and_a_bad_line_at_the_retransmitting_node():
    cluster = stall(started(), 2, lambda source, target: source == 1 or (source, target) == (2, 3))
    assert not advised(cluster, Act.POWER_OFF)
    assert "alpha" in advised(cluster, Act.REMOVE_CAUSE, "beta")
    cluster.heal()
    assert_serves(cluster, "alpha")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("keys", [AGENT, ()], ids=["fenced", "unfenced"])
@pytest.mark.parametrize("sender", [1, 2])
def test_two_nodes_blame_neither_end_and_one_goes_on(keys, sender):
    cluster = stall(started(nodes=2, keys=keys, quorum=QuorumOptions(two_node=True)), sender, lambda *_: True)
    _, *choices = cluster.health("beta").stall.advice.alternatives
    ways = {steps[0].purpose: steps for steps in choices}
    assert ways.keys() == {"if the fault is at alpha", "if the fault is at beta"}
    off, *confirmations = ways["if the fault is at alpha"]
    cluster.node(*off.nodes).power_off()
    cluster.pass_time(4)
    for step in confirmations:
        assert cluster.order(Operation.GONE, step.argv[-1], at=step.nodes[0]) == "OK"
    assert_serves(cluster, "beta")


def test_no_node_is_taken_out_whose_vote_is_needed():
    cluster = started()
    cluster.node("gamma").power_off()
    cluster.pass_time(6)
    stall(cluster, 1, lambda source, target: target == 2)
    assert not advised(cluster, Act.POWER_OFF, "alpha", "beta")


def test_status_answers_with_a_full_send_queue():
    cluster = stall(started(), 1, lambda source, target: target == 3)
    while cluster.say(1, bytes(1000)):
        pass
    assert cluster.health().stall.node == "gamma"


def test_stall_of_a_recovery_is_shown():
    cluster = stall(started(), 2, lambda source, target: target == 3)
    cluster.faults.append(Fault(delay=0.003))  # so that fail_recv_const is not reached first
    cluster.node("alpha").power_off()
    cluster.pass_time(10)
    assert cluster.totem(2).core.state is State.RECOVERY
    assert cluster.health("beta").stall.node == "gamma"


def test_stall_of_a_joining_node_is_shown():
    cluster = started()
    cluster.node("gamma").power_off()
    cluster.pass_time(6)
    cluster.faults.append(Fault(delay=0.003))
    cluster.drop = lambda source, target, frame: target == 3 and len(frame) > 300 and frame[3] == 1
    cluster.node("gamma").start()
    cluster.pass_time(10)
    assert cluster.health().stall.node == "gamma"
    assert advised(cluster, Act.POWER_OFF, "alpha", "beta") == {"gamma"}


@pytest.mark.parametrize("fault", [Fault(loss=0.3, target=3), Fault(loss=0.1, delay=0.15, target=3)])
def test_lossy_or_slow_ring_is_not_stalled(fault):
    cluster = started()
    cluster.faults.append(fault)
    for second in range(15):
        cluster.say(1, bytes([second]) * 30_000, safe=True)
        cluster.pass_time(1)
        assert not any(cluster.totem(nodeid).stalls.check() for nodeid in cluster.nodes)
    assert cluster.delivered[3]
    assert cluster.totem(1).stats.mcast_retx
