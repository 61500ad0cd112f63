"""With `totem.lease`, leaving the ring is cheap: a node that is back within its lease keeps everything."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.failover_time import MESSAGE_TIME
from aisexec.config.types.lease_length import takeover_time
from aisexec.icmap import text
from aisexec_tools.aisctl.init import TIMING
from aisexec_tools.sim.checkers import short_outages
from aisexec_tools.sim.cluster.fence_devices import HANGS
from aisexec_tools.sim.cluster.history import Regular
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.leases import TIMEOUTS, draw_short_outages
from aisexec_tools.sim.plans.plan import NetworkProfile, Votes
from aisexec_tools.sim.plans.step import Step
from tests.conftest import variant
from tests.harness.shared.sim.alerts import ALERT, sent
from tests.harness.shared.sim.configurations import TWO, WEB_WITH
from tests.harness.shared.sim.dlm import SERVICES, Agent
from tests.harness.shared.sim.nodes import members
from tests.harness.shared.sim.separate_lease import FENCE, LEASE, SETTINGS, started

WATCHDOG = {"amf.self_fence": "yes", "resources.watchdog_device": "/dev/watchdog"}
STORAGE = {"amf.fence_device.0.name": "disk", "amf.fence_device.0.agent": "fence_scsi"}
KEYS = {"plain": {}, "fence": {"amf.fence": "/bin/power-off"}, "watchdog": WATCHDOG, "storage": STORAGE}
FAULTS = {1: "1/2,3", 2: "2/1,3", 3: "3/1,2"}


def outages(keys, *faults):
    """Run outages of 4 s, with all kinds of services and a lock on each node. Node 1 is the coordinator."""
    plan = draw_short_outages(1, 3)
    steps, at = list(plan.steps[:-2]), LEASE
    for verb, nodeid in faults:
        steps.append(Step(at, verb, (FAULTS[nodeid] if verb == "partition" else str(nodeid), "4")))
        at += 4 + short_outages.RETURN_TIME
    plan = replace(plan, network=NetworkProfile(), votes=Votes(), keys=KEYS[keys], heal=at)
    result = run(plan.with_steps(steps))
    assert not result.failed, result.what
    assert len(list(short_outages.judged(result.history))) == len(faults)
    for step in steps[-len(faults) :]:
        rings = (one for one in result.history.records if isinstance(one, Regular) and len(one.members) == 2)
        assert any(step.at < one.at < step.at + 2 for one in rings), "the ring moves on without the node"


@pytest.mark.tier("all")
@pytest.mark.parametrize("keys", KEYS)
@pytest.mark.parametrize("verb", ["partition", "pause", "snapshot"])
def test_each_node_outlasts_an_outage_of_four_seconds(keys, verb):
    outages(keys, (verb, 1), (verb, 3), (verb, 2))


@pytest.mark.tier("all")
def test_repeated_cuts_of_one_node_do_not_add_up():
    outages("fence", *[("partition", 1)] * 4)


@pytest.mark.parametrize("seconds", [variant(1), variant(2.5), 4])
def test_switch_that_cuts_off_all_nodes_costs_nothing(seconds):
    cluster = started(FENCE)
    cluster.partition([1], [2], [3])
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], seconds)
    cluster.heal()
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], LEASE)
    assert (members(cluster), cluster.fence_devices.switched) == ([1, 2, 3], [])


@pytest.mark.tier("all")
def test_second_cut_may_begin_before_the_first_has_ended():
    cluster = started(FENCE)
    for sides in ([1], [2, 3]), ([1], [2], [3]), ([1, 2], [3]):
        cluster.heal()
        cluster.partition(*sides)
        assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 1.3)
    cluster.heal()
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], LEASE)
    assert cluster.fence_devices.switched == []


@pytest.mark.parametrize("fault", ["cut", variant("pause"), variant("crash")])
@pytest.mark.parametrize("holder", ["alpha", variant("gamma")])
@pytest.mark.parametrize("keys", [variant({}), FENCE], ids=["lease", "fence"])
def test_node_that_stays_away_is_replaced_after_its_lease(fault, holder, keys):
    cluster = started(keys, WEB_WITH % f" nodes = {holder} beta\n")
    node, (row,), failed_at = cluster.node(holder), cluster.what_if(holder), cluster.now
    if fault == "cut":
        cluster.partition([node.nodeid], {1, 2, 3} - {node.nodeid})
    elif fault == "pause":
        node.pause()
    else:
        node.end("crash")
    assert not cluster.wait(lambda: cluster.fence_devices.switched or "beta" in cluster.running("web"), 6.2)
    assert cluster.runs("web", "beta")
    expected = LEASE + 2 * cluster.fence_devices.delay if keys else takeover_time(LEASE)
    assert cluster.now - failed_at == pytest.approx(expected, abs=MESSAGE_TIME)
    assert row.after / 1000 == pytest.approx((LEASE if keys else expected) + MESSAGE_TIME, abs=0.1)
    assert cluster.fence_devices.switched == [(holder, "off")] * bool(keys)


def test_simulated_timeouts_are_those_of_init():
    assert all(TIMEOUTS[key] == TIMING[key] / 1000 for key in ("token", "early_token", "lease"))


def test_node_that_is_reported_off_is_fenced_at_once():
    cluster = started(FENCE)
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta", within=2.5)
    assert cluster.fence_devices.switched == [("alpha", "off")], "the report does not replace fencing"


def test_query_that_hangs_does_not_delay_the_fence():
    cluster = started(FENCE)
    cluster.fence_devices.delay = HANGS
    cluster.node("alpha").power_off()
    cluster.pass_time(3)
    why = " ".join(cluster.why("web", "beta"))
    assert "fencing of alpha, unless it returns within its lease, in 3." in why
    cluster.fence_devices.delay = 0.2
    assert cluster.runs("web", "beta", within=LEASE - 3 + 1)


@pytest.mark.parametrize("takeover", ["no", variant("yes")])
def test_unleased_node_is_fenced_at_once(takeover):
    keys = dict.fromkeys(("amf.two_node_takeover", "lck.two_node_takeover"), text(takeover))
    cluster = started(FENCE | keys, nodes=2, quorum=TWO)
    cluster.partition([1], [2])
    assert cluster.wait(lambda: cluster.fence_devices.switched == [("beta", "off")], 2)


def test_lease_that_follows_from_the_timeouts_delays_no_fence():
    cluster = started(FENCE, settings=replace(SETTINGS, lease=0.0))
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta", within=2.5)


def test_lease_is_never_shorter_than_the_forming_of_a_ring():
    cluster = started(settings=replace(SETTINGS, lease=1.0, early_consensus=False))
    cluster.node("gamma").power_off()
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 10)
    assert members(cluster) == [1, 2]


def test_dlm_does_not_wait_for_the_lease():
    cluster = started(FENCE, SERVICES + WEB_WITH % "")
    cluster.pass_time(5)
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: members(cluster) == [1, 2], 2)
    assert Agent(cluster, "gamma").poll(1.5) == "OK"
    assert cluster.fence_devices.switched == [("gamma", "off")]


@pytest.mark.parametrize("lost", [1, variant(2)])
def test_only_an_outage_that_outlasts_the_lease_is_reported(lost):
    cluster = started(conf=ALERT + WEB_WITH % " nodes = alpha beta\n")
    cluster.partition([lost], {1, 2, 3} - {lost})
    cluster.pass_time(4)
    cluster.heal()
    cluster.pass_time(LEASE)
    assert sent(cluster) == []
    assert not any("node lost" in line for nodeid in cluster.nodes for line in cluster.log(nodeid))
    cluster.partition([lost], {1, 2, 3} - {lost})
    cluster.pass_time(LEASE + 5)
    kinds = {kind for _, kind, _ in sent(cluster)}
    assert {"node_lost", "quorum_lost", "service_degraded"} <= kinds


def test_ring_forms_although_a_rotation_takes_longer_than_the_early_token():
    cluster = started()
    first = cluster.nodes[1].executive.totem.ring_id
    cluster.profile = replace(cluster.profile, latency=0.3)
    totem = cluster.nodes[1].executive.totem
    assert cluster.wait(lambda: totem.ring_id != first and totem.members == (1, 2, 3), 20)


def test_node_that_withdraws_its_offer_while_it_is_cut_off_is_not_up_to_date():
    cluster = started()
    totem = cluster.nodes[3].executive.totem
    assert cluster.wait(lambda: totem.is_up_to_date, 1)
    cluster.partition([1, 2], [3])
    totem.reconfigure(replace(SETTINGS, early_token=0.0), totem.core.now)
    totem.core.now += SETTINGS.early_token  # the others may have formed a ring by then
    assert not totem.is_up_to_date
