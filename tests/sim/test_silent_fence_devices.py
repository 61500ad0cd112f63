"""A pair whose fence devices are on the network that fails. The timeouts are those of `aisctl init`."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.lease_length import lease_length
from aisexec.icmap import text, u8, u32
from aisexec.services.fencing import silent_devices
from aisexec.services.fencing.silent_devices import State
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.settings import Settings
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.fence_devices import Action
from aisexec_tools.sim.cluster.fence_hardware import FenceHardware
from aisexec_tools.sim.services.amf.fenced import device_keys
from tests.conftest import variant
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import FENCE, TWO, WEB

DEFAULT = Settings()
NEW_RING = DEFAULT.token + DEFAULT.consensus
LEASE = lease_length(DEFAULT.token, DEFAULT.consensus)
DELAY = 5.0
REJOIN = 1.3
"""The seconds from the network's return to that of the link between the daemons, as measured with knet."""

AGENTS = {
    "board": "fence_ipmilan ip=board",
    "pdu": "fence_apc ip=pdu",
    "left": "fence_apc ip=left supply=1",
    "right": "fence_apc ip=right supply=2",
    "disk": "fence_scsi",
    "crash": "fence_kdump",
    "sbd": "fence_sbd devices=/dev/sdb msgwait=2",
}
OUTAGES = [4, 5.5, 6, 6.3, 6.6, 7, 8, 10, 11.5, 13, 16, 17, 18, 22, 23.5, 24.5, 27, 31, 45, 70]
"""These end before and after the new ring, `fence_delay`, and the first timeouts of the agents."""


def devices(levels="board"):
    return device_keys({name: agent for name, agent in AGENTS.items() if name in levels}, levels)


def pair(keys=None, *, answer_time=0.3, agent_timeout=20.0):
    """Return a pair that has tested its devices, and runs `web` on alpha."""
    cluster = Failover(WEB, 2, keys or devices(), DEFAULT, TWO)
    cluster.fence_devices.delay = answer_time
    cluster.fence_devices.agent_timeout = agent_timeout
    cluster.fence_devices.asks_first = answer_time >= 1  # a fast device gets the harder case
    cluster.fence_devices.hardware = FenceHardware(seconds=1.0)
    assert cluster.start().runs("web", "alpha")
    cluster.pass_time(5 + 2 * answer_time)
    return cluster


def lose_network(cluster, seconds):
    cluster.partition([1], [2])
    cluster.fence_devices.cut_off = {1, 2}
    cluster.pass_time(seconds)


def restore_network(cluster):
    cluster.fence_devices.cut_off = set()
    cluster.pass_time(REJOIN)
    cluster.heal()


def powered_off(cluster):
    return [name for name in ("alpha", "beta") if not cluster.node(name).powered]


def off_after_outage(seconds, keys=None, **device):
    cluster = pair(keys, **device)
    lose_network(cluster, seconds)
    restore_network(cluster)
    cluster.pass_time(LEASE + 2 * DELAY)
    return powered_off(cluster), cluster.running("web")


def has_logged(cluster, nodeid, words):
    return sum(words in line for line in cluster.log(nodeid))


def use_devices_at_once(monkeypatch):
    """Plant a fault: a node sends `off` whether or not a device answers."""
    monkeypatch.setattr(silent_devices, "USABLE", tuple(State))


def crash_with_silent_board(keys=None):
    """Return a pair in which beta has waited in vain for the board of the crashed alpha."""
    cluster = pair(keys)
    cluster.fence_devices.silent = {"board"}
    cluster.node("alpha").end("lost")
    cluster.pass_time(NEW_RING + DELAY + 1)
    return cluster


@pytest.mark.parametrize("seconds", [one if one in (6.3, 8, 17, 27) else variant(one) for one in OUTAGES])
@pytest.mark.parametrize("agent_timeout", [20.0, variant(3.0), variant(0.0)])
def test_pair_rejoins_and_powers_no_node_off(seconds, agent_timeout):
    assert off_after_outage(seconds, agent_timeout=agent_timeout) == ([], ["alpha"])


@pytest.mark.parametrize("seconds", [variant(6), 8, variant(10), variant(13), variant(17)])
@pytest.mark.parametrize("answer_time", [variant(1.0), variant(2.0), 4.0])
def test_off_for_a_slow_device_is_taken_back_in_time(seconds, answer_time):
    assert off_after_outage(seconds, answer_time=answer_time) == ([], ["alpha"])


@pytest.mark.parametrize("levels", ["board, pdu", "board + pdu", "disk + board", variant("crash, board")])
def test_no_level_powers_a_node_off(levels):
    assert off_after_outage(17, devices(levels)) == ([], ["alpha"])


@pytest.mark.parametrize("silent", [variant("left"), "right"])
def test_level_is_silent_if_the_outlet_of_one_power_supply_is(silent):
    cluster = pair(devices("left + right"))
    cluster.partition([1], [2])
    cluster.fence_devices.silent = {silent}
    cluster.pass_time(17)
    cluster.fence_devices.silent = set()
    restore_network(cluster)
    assert not cluster.wait(lambda: powered_off(cluster), LEASE + 2 * DELAY)


@pytest.mark.parametrize("answer_time", [0.3, variant(2.0), variant(4.0)])
def test_failover_with_two_outlets_gets_no_slower(monkeypatch, answer_time):
    def failover_time():
        cluster = pair(devices("left + right"), answer_time=answer_time)
        cluster.pass_time(answer_time)
        since = cluster.now
        cluster.node("alpha").end("crash")
        assert cluster.runs("web", "beta", within=60)
        return cluster.now - since

    with_wait = failover_time()
    use_devices_at_once(monkeypatch)
    assert with_wait <= failover_time()


def test_planted_fault_without_the_wait_for_an_answer_powers_both_nodes_off(monkeypatch):
    use_devices_at_once(monkeypatch)
    assert off_after_outage(17) == (["alpha", "beta"], [])


def test_planted_fault_without_the_wait_for_a_rejoin_powers_the_standby_off(monkeypatch):
    monkeypatch.setattr(silent_devices, "configured_lease", lambda context: 0.0)
    assert off_after_outage(17) == (["beta"], ["alpha"])


@pytest.mark.parametrize("away_again", [variant(3), variant(6), variant(7), 8, variant(10), variant(25)])
def test_network_that_returns_only_for_a_moment_gets_no_node_powered_off(away_again):
    cluster = pair()
    lose_network(cluster, 12)
    cluster.fence_devices.cut_off = set()
    assert cluster.wait(lambda: all(has_logged(cluster, node, "answers again") for node in (1, 2)), 3)
    lose_network(cluster, away_again)
    restore_network(cluster)
    assert not cluster.wait(lambda: powered_off(cluster), LEASE + 2 * DELAY)


def test_second_outage_is_not_judged_by_the_answer_in_the_first():
    cluster = pair()
    cluster.partition([1], [2])
    cluster.pass_time(DEFAULT.token + 1)
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(1)
    lose_network(cluster, 17)
    restore_network(cluster)
    assert not cluster.wait(lambda: powered_off(cluster), LEASE + 2 * DELAY)


def test_tests_that_fail_only_because_of_the_outage_do_not_count():
    cluster = pair(agent_timeout=0.0)
    monitor = cluster.node("alpha").executive.services[Ledger.id].fences.monitor
    monitor._tests.make_due({2})
    cluster.pass_time(1)
    lose_network(cluster, NEW_RING + 1)
    assert has_logged(cluster, 1, "The fence test for beta failed")
    assert has_logged(cluster, 1, "Fencing beta waits for a fence device to answer")


@pytest.mark.parametrize("seconds", [variant(8), 17, variant(23.5), variant(24.5), variant(45)])
@pytest.mark.parametrize("active", ["alpha", "beta"])
def test_active_node_wins_the_race_if_only_the_devices_return(active, seconds):
    cluster = pair()
    if active == "beta":
        assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
        cluster.pass_time(1)
    lose_network(cluster, seconds)
    cluster.fence_devices.cut_off = set()
    assert not cluster.wait(lambda: cluster.fence_devices.slow_offs, LEASE)
    cluster.pass_time(3 * DELAY)
    assert (powered_off(cluster), cluster.running("web")) == (list({"alpha", "beta"} - {active}), [active])


def test_node_that_still_reaches_the_devices_fences_the_one_whose_cable_is_out():
    cluster = pair()
    cluster.partition([1], [2])
    cluster.fence_devices.cut_off = {1}
    assert cluster.runs("web", "beta", within=NEW_RING + DELAY + 2)
    assert powered_off(cluster) == ["alpha"]


@pytest.mark.parametrize("answer_time", [0.3, variant(1.0), 4.0, variant(12.0)])
@pytest.mark.parametrize("failure", ["crash", "power loss"])
def test_failover_with_a_device_that_answers_gets_no_slower(monkeypatch, failure, answer_time):
    def failover_time():
        cluster = pair(answer_time=answer_time)
        since = cluster.now
        cluster.node("alpha").end("crash") if failure == "crash" else cluster.node("alpha").power_off()
        assert cluster.runs("web", "beta", within=60)
        return cluster.now - since

    with_wait = failover_time()
    use_devices_at_once(monkeypatch)
    assert with_wait <= failover_time()


def test_query_that_fails_once_delays_nothing():
    """A device that accepts one session refuses one of two nodes that ask at the same time."""
    cluster = pair(agent_timeout=0.0)
    lose_network(cluster, DEFAULT.token + 0.5)
    cluster.fence_devices.cut_off = set()
    assert cluster.wait(lambda: powered_off(cluster) == ["beta"], DEFAULT.consensus + 1.5)


def test_device_that_has_become_slow_is_used_in_the_end():
    cluster = pair()
    cluster.fence_devices.delay = 8.0
    cluster.node("alpha").end("crash")
    assert cluster.runs("web", "beta", within=100)


def test_dead_peer_is_fenced_after_the_answer_a_lease_and_the_delay():
    cluster = crash_with_silent_board()
    waiting = "Waiting for fencing of alpha, which needs an answer from a fence device: board (fence_ipmilan)"
    assert f"{waiting} does not answer" in cluster.why("web", at="beta")[-1]
    cluster.pass_time(30)
    assert "Connection timed out" in cluster.why("web", at="beta")[-1]
    cluster.fence_devices.silent = set()
    assert cluster.wait(lambda: has_logged(cluster, 2, f"answers again. Giving alpha {LEASE:g} s"), 3)
    answered_at = cluster.now
    cluster.pass_time(1)
    assert "Waiting for alpha to rejoin, or else its fencing" in cluster.why("web", at="beta")[-1]
    assert cluster.wait(lambda: cluster.fence_devices.slow_offs, LEASE + DELAY)
    assert cluster.now - answered_at >= LEASE + DELAY
    assert cluster.runs("web", "beta", within=3)


def test_peer_that_the_returning_device_reports_off_is_replaced_at_once():
    cluster = crash_with_silent_board()
    cluster.node("alpha").power_off()
    cluster.pass_time(20)
    cluster.fence_devices.silent = set()
    assert cluster.runs("web", "beta", within=4)


def test_device_that_never_answers_is_reported_once_and_leaves_the_takeover_to_the_operator():
    cluster = crash_with_silent_board()
    cluster.pass_time(150)
    assert cluster.running("web") == []
    assert has_logged(cluster, 2, "Fencing alpha") == 1
    assert "aisctl node confirm-off alpha" in cluster.why("web", at="beta")[-1]
    assert sum("could not be fenced" in str(event) for event in cluster.read_events(at="beta")) == 1
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=1)
    cluster.fence_devices.silent = set()
    cluster.pass_time(LEASE + 2 * DELAY)
    assert powered_off(cluster) == []


@pytest.mark.parametrize("levels", ["board, pdu", "board, sbd"])
def test_silent_level_is_skipped_for_one_that_answers_or_has_no_status(levels):
    cluster = crash_with_silent_board(devices(levels))
    assert cluster.runs("web", "beta", within=2)
    assert has_logged(cluster, 2, "level 1 of alpha failed: board (fence_ipmilan) does not answer")


def test_level_that_fails_at_once_keeps_its_turn_if_another_answers():
    cluster = pair(devices("board, pdu"))
    cluster.fence_devices.unreachable = {"board"}
    asked, switch = [], cluster.fence_devices.switch
    cluster.fence_devices.switch = lambda command, caller: asked.append(command) or switch(command, caller)
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=NEW_RING + DELAY + 2)
    assert any(Action.of(command)[::2] == ("fence_ipmilan", "off") for command in asked)


def test_board_on_the_failed_switch_does_not_undo_the_race_at_an_outlet_that_answers():
    cluster = pair(devices("board, pdu"))
    cluster.partition([1], [2])
    cluster.fence_devices.silent = {"board"}
    cluster.pass_time(17)
    cluster.fence_devices.silent = set()
    cluster.pass_time(LEASE + 2 * DELAY)
    assert powered_off(cluster) == ["beta"]


def test_device_without_a_status_is_used_at_once():
    cluster = pair(FENCE)
    lose_network(cluster, NEW_RING + 0.5)
    assert has_logged(cluster, 1, "Fencing beta (node lost)")


def test_device_whose_tests_were_failing_is_used_at_once():
    cluster = pair()
    cluster.fence_devices.fails = True
    assert cluster.wait(lambda: has_logged(cluster, 1, "The fence test for beta failed"), 70)
    cluster.pass_time(1)
    lose_network(cluster, NEW_RING + 0.5)
    assert has_logged(cluster, 1, "Fencing beta (node lost)")


@pytest.mark.parametrize("state", ["silent", "returned"])
def test_operator_fences_without_the_wait(state):
    cluster = crash_with_silent_board()
    cluster.fence_devices.silent = set()
    if state == "returned":
        assert cluster.wait(lambda: has_logged(cluster, 2, "answers again"), 3)
    assert cluster.order(Operation.FENCE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=2)


def test_reload_during_the_wait_does_not_end_it():
    cluster = pair()
    lose_network(cluster, 12)
    for name in ("alpha", "beta"):
        reload(cluster, name, devices() | {"amf.fence_device.0.agent": text("fence_ipmilan ip=board -P")})
    cluster.pass_time(1)
    assert "needs an answer from a fence device" in cluster.why("web", at="beta")[-1]
    restore_network(cluster)
    assert not cluster.wait(lambda: powered_off(cluster), LEASE + 2 * DELAY)


def test_reload_that_repairs_the_device_lets_the_fence_go_on():
    cluster = crash_with_silent_board()
    reload(cluster, "beta", {"amf.fence_device.0.agent": text("fence_ipmilan ip=other")})
    assert cluster.runs("web", "beta", within=LEASE + DELAY + 3)


def reload(cluster, name, keys):
    node = cluster.node(name)
    quorum = {"quorum.expected_votes": u32(2), "quorum.two_node": u8(1)}
    node.options = replace(node.options, keys={**node.options.keys, **quorum, **keys})
    node.reload()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("how", ["restart", "crash"])
@pytest.mark.parametrize("rest", [variant(1), variant(5), 15])
def test_new_daemon_during_the_wait_powers_no_node_off(how, rest):
    cluster = pair()
    lose_network(cluster, 12)
    if how == "restart":
        cluster.node("alpha").restart(0.5)
    else:
        cluster.node("alpha").end("crash")
        cluster.node("alpha").start()
    cluster.pass_time(rest)
    restore_network(cluster)
    assert not cluster.wait(lambda: powered_off(cluster), LEASE + 2 * DELAY)
    assert len(cluster.running("web")) == 1
