"""A fence that is cancelled or fails: its agent is killed, and `action=reboot` leaves no node off."""

from __future__ import annotations

import pytest

from aisexec.icmap import text
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.fencing.power_restore import RESTORE_TIMEOUT, SETTLE_TIME
from aisexec.services.fencing.tasks import POLL_INTERVAL
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.fence_devices import Action
from aisexec_tools.sim.services.amf.fenced import device_keys
from tests.harness.failover import Failover
from tests.harness.shared.sim.clusters import three
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.fencing import levels
from tests.harness.shared.sim.nodes import ledger


def actions(cluster):
    return [action for _, action in cluster.fence_devices.switched]


def fencing_of(cluster):
    return ledger(cluster, "beta").fences.fencing


def cut_off_alpha(keys, delay=3.0):
    cluster = three(keys)
    cluster.fence_devices.delay = delay
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: fencing_of(cluster).progress(1), 10)
    return cluster


@pytest.mark.parametrize(("agent", "expected"), [("fence_apc", []), ("fence_apc action=reboot", ["on"])])
def test_node_that_returns_before_the_device_acts_stays_on(agent, expected):
    cluster = cut_off_alpha(device_keys({"pdu": agent}, "pdu"))
    cluster.partition([1, 2, 3])
    cluster.pass_time(SETTLE_TIME + 10)
    assert (actions(cluster), cluster.node("alpha").incarnation[1]) == (expected, 0)


def test_node_whose_fence_is_cancelled_before_the_status_is_powered_on():
    keys = {**device_keys({"pdu": "fence_apc action=reboot"}, "pdu"), "amf.fence_required": text("no")}
    cluster = cut_off_alpha(keys, delay=0.2)
    cluster.pass_time(0.1)  # the guard starts the agent
    cluster.fence_devices.delay = 30.0  # only the status is slow, so the lease expires first
    assert cluster.runs("web", "beta")
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at="beta") == "OK"
    assert (actions(cluster), fencing_of(cluster).progress(1)) == (["off"], "")
    cluster.fence_devices.delay = 0.2
    assert cluster.wait(lambda: cluster.node("alpha").powered, SETTLE_TIME + 1)


def test_node_that_an_operator_has_confirmed_off_stays_off():
    cluster = cut_off_alpha(device_keys({"pdu": "fence_apc action=reboot"}, "pdu"))
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta")
    cluster.pass_time(SETTLE_TIME + 10)
    assert actions(cluster) == []


def half_fenced():
    """Return a cluster in which beta has switched off one of alpha's two power supplies."""
    cluster = cut_off_alpha(levels("pdu_a + pdu_b"), delay=0.2)
    cluster.pass_time(0.1)  # the guard starts the agent
    cluster.fence_devices.unreachable = {"b"}
    assert cluster.wait(lambda: "failed so far" in fencing_of(cluster).progress(1), 10)
    assert actions(cluster) == ["off"]
    return cluster


def test_power_supply_of_a_node_that_returns_is_switched_on_again():
    cluster = half_fenced()
    cluster.partition([1, 2, 3])
    cluster.pass_time(SETTLE_TIME + 5)
    assert (actions(cluster)[-1], actions(cluster).count("on")) == ("on", 1)


@pytest.mark.parametrize("is_planted", [False, True])
def test_power_supply_stays_off_while_another_partition_may_need_that(monkeypatch, is_planted):
    if is_planted:
        monkeypatch.setattr(Fencing, "_may_power_on", lambda self, nodeid: True)
    cluster = half_fenced()
    cluster.partition([1], [2], [3])
    cluster.pass_time(RESTORE_TIMEOUT + 10)
    cluster.partition([1, 2, 3])
    cluster.pass_time(10)
    assert ("on" in actions(cluster)) is is_planted


def test_failed_request_switches_its_devices_on_again():
    cluster, problems = three(levels("pdu_a + pdu_b")), []
    cluster.fence_devices.unreachable = {"b"}
    fencing_of(cluster).request(1, "alpha", "a test", problems.append)
    cluster.node("beta").carry_out()
    cluster.pass_time(SETTLE_TIME + 2)
    assert "pdu_b" in problems[0]
    assert actions(cluster) == ["off", "on"]


def test_message_of_a_cancelled_poison_pill_is_not_cleared():
    cluster = cut_off_alpha(levels("sbd"))
    cluster.partition([1, 2, 3])
    cluster.pass_time(SETTLE_TIME + 10)
    assert actions(cluster) == []


REBOOTING = device_keys({"pdu": "fence_apc action=reboot"}, "pdu")


def begun_actions(cluster, monkeypatch):
    """Return a list that receives each action for alpha as its agent starts, even if that is killed later."""
    begun, begin = [], cluster.fence_devices.begin

    def record(command):
        if (started := Action.of(command)).node == "alpha":
            begun.append(started.action)
        return begin(command)

    monkeypatch.setattr(cluster.fence_devices, "begin", record)
    return begun


def fenced_twice(monkeypatch):
    """Return a cluster in which beta's cancelled `off` has acted after gamma has powered alpha on again."""
    cluster = three(REBOOTING)
    begun = begun_actions(cluster, monkeypatch)
    assert cluster.order(Operation.FENCE, "alpha", at="gamma") == "OK"
    assert cluster.wait(lambda: actions(cluster) == ["off", "on"], 10)
    assert begun.count("off") == 2  # beta fences every lost node, and gamma's proof has cancelled that
    cluster.node("alpha").power_off()
    return cluster


def test_node_that_two_members_fence_is_powered_on_although_the_second_off_acts_late(monkeypatch):
    cluster = fenced_twice(monkeypatch)
    assert cluster.wait(lambda: cluster.node("alpha").powered, SETTLE_TIME + 1)


@pytest.mark.parametrize("at", ["beta", "gamma"])
def test_node_that_an_operator_confirms_off_after_a_fence_stays_off(monkeypatch, at):
    cluster = fenced_twice(monkeypatch)
    assert cluster.order(Operation.GONE, "alpha", at=at) == "OK"
    cluster.pass_time(SETTLE_TIME + 5)
    assert actions(cluster) == ["off", "on"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("apart", [0.0, SETTLE_TIME, SETTLE_TIME + POLL_INTERVAL / 2])
def test_fencer_that_has_missed_an_operators_confirmation_leaves_the_node_off(monkeypatch, apart):
    cluster = Failover(WEB, 5, REBOOTING).start()
    assert cluster.runs("web", "alpha")
    begun = begun_actions(cluster, monkeypatch)
    cluster.fence_devices.delay = 10.0
    cluster.node("alpha").power_off()
    assert cluster.wait(lambda: "off" in begun, 20)
    cluster.fence_devices.fails = True
    cluster.partition([1], [2], [3, 4, 5])
    assert cluster.wait(lambda: ledger(cluster, "gamma").fences.fencing.progress(2), 5)
    assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
    cluster.pass_time(apart)
    cluster.partition([1], [2, 3, 4, 5])
    cluster.settle([2, 3, 4, 5], 10)
    cluster.pass_time(SETTLE_TIME + 2)
    assert "on" not in begun


def powering_on_alpha(monkeypatch):
    """Return a cluster in which beta has fenced alpha, and has started a slow `on`."""
    cluster = three(REBOOTING)
    begun = begun_actions(cluster, monkeypatch)
    cluster.fence_devices.delay = 4.0
    cluster.node("alpha").power_off()
    assert cluster.wait(lambda: "on" in begun, 30)
    cluster.fence_devices.delay = 0.2
    assert cluster.runs("web", "beta")
    assert actions(cluster) == ["off"]
    return cluster


def test_request_that_fails_during_the_power_on_leaves_the_node_on(monkeypatch):
    cluster, problems = powering_on_alpha(monkeypatch), []
    cluster.fence_devices.fails = True
    fencing_of(cluster).request(1, "alpha", "a test", problems.append)
    cluster.node("beta").carry_out()
    assert cluster.wait(lambda: problems, 2)
    assert "exited with status 1" in problems[0]
    cluster.fence_devices.fails = False
    assert cluster.wait(lambda: cluster.node("alpha").powered, SETTLE_TIME + 1)


@pytest.mark.parametrize("loss", ["partition", "power"])
def test_power_on_continues_when_the_fencer_loses_quorum(monkeypatch, loss):
    cluster = powering_on_alpha(monkeypatch)
    if loss == "power":
        cluster.node("gamma").power_off()
    else:
        cluster.partition([1], [2], [3])
    assert cluster.wait(lambda: ledger(cluster, "beta").decision.term is None, 3)
    assert actions(cluster) == ["off"]
    assert cluster.wait(lambda: cluster.node("alpha").powered, 3)
