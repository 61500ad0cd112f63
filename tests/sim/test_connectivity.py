"""With partial connectivity, rings stabilise at the largest possible size and merge after healing.

AISEXEC_CONNECTIVITY_GRAPHS sets the number of graphs. `python -m tests.sim.connectivity_study` prints
statistics.
"""

from __future__ import annotations

import os
import random
from dataclasses import replace

import pytest

from aisexec.totem import wire
from aisexec.totem.connectivity import Connectivity
from aisexec_tools.sim.checkers import agreed_order, delivered_once, virtual_synchrony
from aisexec_tools.sim.cluster.network import Fault
from tests.harness.simulated import FAST, Cluster, formed
from tests.sim.connectivity_study import both, study

GRAPHS = int(os.environ.get("AISEXEC_CONNECTIVITY_GRAPHS", "22"))
BATCHES = 11
"""One batch for each kind of graph, which the seed determines."""


@pytest.mark.tier("all")
@pytest.mark.parametrize("batch", range(BATCHES))
def test_random_graphs_settle_and_heal(batch: int):
    for seed in range(batch, GRAPHS, BATCHES):
        outcome = study(seed, slices=(16.0, 16.0), nodes_max=5, heal_within=60.0)
        assert outcome.changes[1] <= 4, outcome
        assert outcome.largest >= outcome.best, outcome
        assert outcome.healed_after <= 30.0, outcome


def broken(nodes, cut):
    net = formed(range(1, nodes + 1))
    ways = set(cut)
    net.drop = lambda source, target, frame: (source, target) in ways
    return net


def rings(net):
    return {n: net.totem(n).members for n in net.nodes}


def check(net):
    for promise in (agreed_order, delivered_once, virtual_synchrony):
        promise.check(net.history)


def test_one_way_link_excludes_one_of_three_nodes():
    """corosync#750: 3 hears 1, and 1 does not hear 3."""
    net = broken(3, [(3, 1)])
    net.pass_time(40)
    assert rings(net) == {1: (1, 2), 2: (1, 2), 3: (3,)}
    for n in net.nodes:
        assert net.totem(n).stats.broken_pairs == ((3, 1),)
    (line,) = [line for line in net.log(2) if "only partly connected" in line]
    assert "node 3 cannot reach node 1 (the reverse direction works)" in line
    assert "Continuing with 1 2, excluding 3" in line
    entered = {n: net.totem(n).stats.operational_entered for n in net.nodes}
    net.pass_time(30)
    for n in net.nodes:
        assert net.totem(n).stats.operational_entered <= entered[n] + 2
    net.heal()
    net.settle([1, 2, 3], within=20)
    assert any("All nodes can reach each other again" in line for line in net.log(2))
    assert net.totem(2).stats.broken_pairs == ()
    check(net)


@pytest.mark.tier("all")
def test_half_connected_node_does_not_block_nine_others():
    """corosync#760: five of the nine other nodes cannot reach node 4."""
    net = broken(10, both((4, n) for n in (1, 3, 6, 7, 9)))
    net.pass_time(60)
    assert set(rings(net).values()) == {(1, 2, 3, 5, 6, 7, 8, 9, 10), (4,)}
    net.heal()
    net.settle(range(1, 11), within=60)
    check(net)


@pytest.mark.tier("all")
def test_chosen_ring_keeps_delivering_messages():
    net = broken(4, both([(1, 4)]))
    net.pass_time(40)
    assert rings(net)[2] == (1, 2, 3)
    for i in range(20):
        net.say(2, b"%d" % i)
        net.say(4, b"alone %d" % i)  # foreign frames all the time
        net.pass_time(0.1)
    assert net.totem(2).stats.excluded_ignored > 0
    assert net.delivered[1] == net.delivered[2] == net.delivered[3] == [(2, b"%d" % i) for i in range(20)]


@pytest.mark.tier("all")
def test_healing_is_noticed_before_the_back_off_ends():
    net = broken(3, both([(1, 3)]))
    net.pass_time(200)
    excluded = net.totem(2).core.connectivity.excluded[3]
    assert excluded.opens_at - net.now > 40
    net.heal()
    net.settle([1, 2, 3], within=25)


@pytest.mark.tier("all")
def test_a_new_node_joins_while_others_are_excluded():
    net = broken(4, both([(1, 3)]))
    net.nodes[4].end("crash")
    net.pass_time(60)
    assert rings(net)[1] == (1, 2)
    net.nodes[4].start()
    net.settle([1, 2, 4], within=15)


@pytest.mark.tier("all")
def test_ring_recovers_soon_after_forged_joins():
    """For a minute, forged JOINs claim that nodes are unreachable or have failed."""
    net = broken(3, [])
    lies = [
        wire.Join(3, 3, (3,), (), 1000),
        wire.Join(3, 3, (1, 2, 3), (1, 2), 1000),
        wire.Join(1, 1, (1, 3), (2,), 1000),
        wire.Join(7, 7, tuple(range(100, 400)), (), 1000),
    ]
    rng = random.Random(1)
    for _ in range(600):
        for n in net.nodes:
            lie = rng.choice(lies)
            if lie.system_from != n:
                net.hear(n, lie.pack())
        net.pass_time(0.1)
    connectivity = net.totem(1).core.connectivity
    assert len(connectivity.excluded) < 10
    net.settle([1, 2, 3], within=connectivity.rejoin_bound)


@pytest.mark.tier("all", from_seed=3)
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", range(16))
def test_probing_changes_no_frame_on_fully_connected_networks(seed, monkeypatch):
    """Packet loss, crashes, restarts and partitions must not trigger connectivity probing."""

    def trace():
        net = Cluster(range(1, 6), seed)
        sent = []
        net.drop = lambda *frame: sent.append((net.now, *frame))  # returns None, so the frame is delivered
        for node in net.nodes.values():
            node.start()
        ordinary_faults(net, random.Random(seed))
        return sent, sum(net.totem(n).stats.surveys for n in net.nodes)

    sent, surveys = trace()
    assert surveys == 0
    monkeypatch.setattr(Connectivity, "start_probe_round", lambda *_: False)
    monkeypatch.setattr(Connectivity, "ignores_frame", lambda *_: False)
    monkeypatch.setattr(Connectivity, "ignores_join", lambda *_: False)
    monkeypatch.setattr(Connectivity, "may_announce", lambda self, i_am_rep, now: i_am_rep)
    assert trace()[0] == sent


def ordinary_faults(net, rng):
    nodeids = list(net.nodes)
    for _ in range(8):
        victim = rng.choice(nodeids)
        net.faults = [Fault(loss=0.05)]
        if not net.nodes[victim].up:
            net.nodes[victim].start()
        elif rng.random() < 0.4:
            net.nodes[victim].end("crash")
        elif rng.random() < 0.4:
            net.faults.append(Fault(loss=1.0, sides=dict.fromkeys(rng.sample(nodeids, 2), 1)))
        for n in nodeids:
            if net.nodes[n].up:
                net.say(n, bytes(rng.randrange(3000)))
        net.pass_time(rng.uniform(0.5, 4))


SLOW = replace(FAST, token=3.05, token_retransmit=0.7262, consensus=3.66)
"""Timeouts with which a commit token is retransmitted only after the wait for its sender's JOIN."""


@pytest.mark.parametrize(("settings", "seed"), [(FAST, 0), (SLOW, 0), (SLOW, 1), (SLOW, 2), (SLOW, 3)])
def test_ring_forms_with_a_node_that_does_not_probe(settings, seed):
    """Node 1 behaves like corosync. All links work, but the other nodes suspect them for a while."""
    net = formed([1, 2, 3], seed, settings=settings)
    for n in (2, 3):
        net.totem(n).core.connectivity.suspected = True
    net.totem(1).core.connectivity._count_evidence = lambda *_: None
    net.nodes[3].end("crash")
    net.settle([1, 2], within=5 * settings.token)
    net.nodes[3].start()
    net.totem(3).core.connectivity.suspected = True
    net.settle([1, 2, 3], within=3)
    net.pass_time(5)
    assert net.is_synchronised([1, 2, 3])
