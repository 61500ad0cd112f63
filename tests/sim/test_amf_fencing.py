"""Nodes that are lost are switched off before others do their work, where somebody has written how."""

from __future__ import annotations

import pytest

from aisexec.icmap import text, u32
from aisexec.services.votequorum.options import QuorumOptions
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover

WEB = "service web {\n run = /usr/sbin/nginx\n}\n"
TWO = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
FENCE = {"amf.fence": text("/usr/local/sbin/power-off")}
AGENT = {
    "amf.fence": text("fence_ipmilan username=admin -P"),
    **{f"nodelist.node.{place}.nodeid": u32(place + 1) for place in range(3)},
    **{f"nodelist.node.{place}.fence": text(f"ip=192.0.2.10{place}") for place in range(3)},
}


def two(keys, **more):
    cluster = Failover(WEB, 2, {**keys, **more}, quorum=TWO).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def three(keys, **more):
    cluster = Failover(WEB, 3, {**keys, **more}).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def told(cluster, since):
    """What has been started and has ended."""
    records = [one for one in cluster.history.records if getattr(one, "event", "") in ("runs", "ended")]
    return [one for one in records if one.at > since]


@pytest.mark.parametrize("keys", [FENCE, AGENT], ids=["command", "agent"])
def test_of_two_nodes_the_other_one_takes_over_when_its_partner_is_off(keys):
    cluster = two(keys)
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=10.0)
    assert cluster.outlets.switched == [("alpha", "off")]


def test_of_two_halves_that_who_runs_something_goes_first():
    cluster = two(FENCE)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    cluster.pass_time(1)
    cluster.partition([1], [2])
    cluster.pass_time(20)
    assert cluster.outlets.switched == [("alpha", "off")]
    assert cluster.running("web") == ["beta"]


def test_nothing_is_taken_over_before_the_node_is_off():
    cluster = three(FENCE)
    cluster.outlets.delay = 9.0
    cluster.partition([1], [2, 3])
    cluster.pass_time(8)
    assert "beta" not in cluster.running("web")
    assert cluster.runs("web", "beta", within=5.0)


def test_a_fence_that_fails_is_tried_again():
    cluster = three(FENCE)
    cluster.outlets.fails = True
    cluster.node("alpha").end("lost")
    cluster.pass_time(30)
    assert cluster.running("web") == []
    assert "Waited for: alpha could not be switched off" in cluster.why("web", at="beta")[-1]
    cluster.outlets.fails = False
    assert cluster.runs("web", "beta", within=60.0)


def test_an_operator_may_say_that_a_node_is_off():
    cluster = two(FENCE)
    cluster.outlets.fails = True
    cluster.node("alpha").end("lost")
    cluster.pass_time(30)
    assert cluster.running("web") == []
    assert cluster.order(Operation.GONE, "beta", at="beta") == "the node is there"
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)
    cluster.outlets.fails = False
    cluster.pass_time(70)
    assert cluster.outlets.switched == []


def test_leases_are_enough_if_that_is_wanted():
    cluster = three(FENCE, **{"amf.fence_required": text("no")})
    cluster.outlets.fails = True
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=7.0)


def test_an_agent_that_says_off_is_not_believed_when_the_status_is_on():
    cluster = three(AGENT)
    cluster.outlets.lies = True
    cluster.partition([1], [2, 3])
    cluster.pass_time(10)
    assert cluster.running("web") == [], "its lease is over, but nobody knows what else it does"
    cluster.outlets.lies = False
    assert cluster.runs("web", "beta", within=20.0)


def test_a_reboot_is_off_and_then_on():
    cluster = three(AGENT, **{"amf.fence": text("fence_ipmilan action=reboot")})
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=5.0)
    assert cluster.wait(lambda: cluster.node("alpha").up, 2.0)
    cluster.settle(cluster.nodes)
    cluster.pass_time(5)
    assert cluster.running("web") == ["beta"]
    assert cluster.outlets.switched == [("alpha", "off"), ("alpha", "on")]


def test_in_maintenance_a_cable_may_be_pulled():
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
    assert cluster.outlets.switched == []
    ended = [one for one in cluster.history.records if getattr(one, "event", "") == "ended"]
    assert not ended


@pytest.mark.parametrize("where", ["cluster", "alpha"])
@pytest.mark.parametrize("after", [0.5, 2.5])
def test_maintenance_that_only_a_part_without_quorum_knows_of_keeps_nothing_from_moving(where, after):
    """The others take over when the lease is over; until then it is ended there."""
    cluster = three({})
    cluster.partition([1], [2, 3])
    cluster.pass_time(after)
    assert cluster.order(Operation.MAINTENANCE_ON, where) == "OK"
    assert not cluster.wait(lambda: len(cluster.running("web")) > 1, 20.0)
    assert cluster.running("web") == ["beta"]


def test_what_was_lost_during_maintenance_does_not_end_by_itself():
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
def test_a_node_that_is_lost_before_it_hears_that_maintenance_is_off_is_waited_for(after):
    """The token rests with who has spoken last, so the order still goes into the old ring."""
    cluster = three({})
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at="beta") == "OK"
    cluster.pass_time(after)
    cluster.partition([1], [2, 3])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 15.0)
    assert not cluster.engine("beta").table.maintenance


def test_what_a_node_has_it_keeps_when_its_partner_is_lost():
    """Nobody else can take it over: it goes on, and is started again when it fails."""
    cluster = two({})
    begin = cluster.now
    cluster.node("beta").end("lost")
    cluster.pass_time(30)
    assert cluster.running("web") == ["alpha"]
    assert not told(cluster, begin)
    cluster.node("alpha").programs_held.kill("web")
    assert cluster.runs("web", "alpha", within=0.5)
    cluster.node("beta").start()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert cluster.running("web") == ["alpha"]


def test_neither_of_two_nodes_takes_the_others_place_when_the_cable_is_pulled():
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
    assert not told(cluster, begin)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


def test_an_operator_says_which_of_two_nodes_is_off():
    cluster = two({})
    cluster.node("alpha").end("lost")
    cluster.pass_time(20)
    assert cluster.running("web") == []
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


def test_of_two_nodes_one_that_stands_still_keeps_what_it_has():
    """Nobody can take over, so its lease does not matter."""
    cluster = two({})
    begin = cluster.now
    cluster.node("alpha").pause()
    cluster.pass_time(30)
    cluster.node("alpha").resume()
    cluster.settle(cluster.nodes)
    cluster.pass_time(10)
    assert not told(cluster, begin)
    assert cluster.running("web") == ["alpha"]


def test_one_of_two_comes_back_alone_after_a_power_cut():
    """It waits for its partner, and says so, until an operator says that it is off."""
    cluster = two({})
    for name in ("alpha", "beta"):
        cluster.node(name).end("lost")
    cluster.pass_time(10)
    cluster.node("beta").start()
    cluster.pass_time(30)
    assert not cluster.running("web")
    assert any("aisexec-amf gone alpha" in line for line in cluster.why("web", at="beta"))
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=10.0)
    cluster.node("alpha").start()
    cluster.pass_time(10)
    assert cluster.running("web") == ["beta"]


def test_a_move_from_a_lost_node_is_refused_with_what_to_do():
    cluster = two({})
    cluster.partition([1], [2])
    cluster.pass_time(5)
    assert cluster.order(Operation.SI_SWAP, "web", at="beta") == (
        "it may run on alpha, which is lost. If that is off, say so: aisexec-amf gone alpha"
    )


def test_a_node_whose_guard_was_killed_starts_nothing_by_its_old_orders():
    cluster = three({})
    since = cluster.now
    cluster.node("alpha").programs_held.kill_guard()
    cluster.pass_time(5)
    assert [one.event for one in told(cluster, since)] == ["ended", "runs"]
