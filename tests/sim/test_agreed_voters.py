"""Voters that change back, and a lowered quorum that too few disks have stored, never give two holders."""

from dataclasses import replace
from functools import partial

import pytest

from aisexec.icmap import u32
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.voters import VoterSet
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.votes import TieBreaker
from tests.harness.shared.sim.amf_plans import (
    PROGRAM,
    STARTED,
    THREE,
    define,
    expect_three_votes,
    nodes_that_ran,
    play,
    without,
)
from tests.harness.shared.sim.nodes import ledger_of

FIVE = "seed 1\nnodes 1 2 3 4 5\ntimeouts token=1.0 consensus=1.2\nquorum provider=1\nheal 30\n"
STEPS = f"""{STARTED}0 start 4\n0 start 5\n4 leave 4\n4 leave 5
12 partition 1,2/3,4,5 18\n20 start 4\n20 start 5
"""
LOST_WRITE = "7 stall 3 7\n13 unplug 3\n19 start 3\n"


@pytest.mark.tier("all")
def test_lowered_quorum_counts_only_once_the_disks_that_have_it_cover():
    plan = FIVE + LOST_WRITE + STEPS
    assert nodes_that_ran(plan, expect_three_votes) == [1, 3]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_stored", [True, False])
def test_lowered_quorum_is_used_once_it_is_set_in_the_ring_that_needs_it(is_stored):
    seen = []

    def prepare(network):
        node = network.nodes[1]

        def lower_again():
            quorum_of(node).send_expected_votes(3)

        expect_three_votes(network)
        network.at(20, lambda: seen.extend(ledger_of(network, 1).explain.waiting_for(Use.SERVICES)))
        network.at(21, lambda: node.process.do(lower_again))
        network.at(29, lambda: seen.append(ledger_of(network, 1).decision.claim(Use.SERVICES)))

    steps = f"{STARTED}0 start 4\n0 start 5\n4 leave 4\n4 leave 5\n12 unplug 3\n"
    play(FIVE + steps + ("" if is_stored else "7 stall 3 7\n"), prepare)
    *waits, claim = seen
    assert ["corosync-quorumtool -e" in wait for wait in waits] == [True]
    assert claim is Claim.EVERYTHING


def with_three_votes_for_node_1(options, nodeid):
    votes = 3 if nodeid == 1 else 1
    keys = {"nodelist.node.0.quorum_votes": 3, "quorum.expected_votes": 5, "quorum.votes": votes}
    keys = {**options.keys, **{key: u32(value) for key, value in keys.items()}}
    return replace(options, keys=keys, quorum=replace(options.quorum, expected_votes=5, votes=votes))


@pytest.mark.parametrize("restarts_ring", [True, False])
def test_voters_that_only_other_nodes_have_seen_confirmed_stay_in_force(restarts_ring):
    """Node 1 gives up its three votes, misses the confirmation, and takes them back when it is alone."""

    def miss_the_commit(ledger):
        adopt = ledger._adopt
        ledger._adopt = lambda charters: adopt(charters.with_charters(ledger.facts.memory.charters.each))

    def prepare(network):
        for nodeid, node in network.nodes.items():
            plain, weighted = node.options, with_three_votes_for_node_1(node.options, nodeid)
            node.options = weighted
            network.at(4, partial(setattr, node, "options", plain))
            network.at(8, partial(setattr, node, "options", plain if nodeid > 1 else weighted))
        network.at(4, lambda: miss_the_commit(ledger_of(network, 1)))
        if restarts_ring:  # the ring breaks before a term can begin in it
            alone = network.nodes[1]
            network.at(10.9, lambda: setattr(ledger_of(network, 1), "_coordinate", lambda decision: None))
            network.at(11.1, lambda: delattr(ledger_of(network, 1), "_coordinate"))
            network.at(11.1, lambda: alone.process.do(alone.executive._force_gather))

    plan = f"{THREE}timeouts token=1.0 consensus=1.2\nheal 30\n{STARTED}"
    plan += "5 reload 1\n6 partition 1/2,3 24\n11 reload 1\n"
    assert nodes_that_ran(plan, prepare) == [1, 2]


def test_halves_that_restart_with_different_tie_breakers_do_not_both_act():
    """Node 2 has seen node 1 choose node 2. Then each restarts alone, and chooses itself."""

    def choose(node, nodeid):
        kind = TieBreaker.LIST
        quorum = replace(node.options.quorum, tie_breaker=kind, configured_tie_breaker=kind)
        node.options = replace(node.options, quorum=replace(quorum, tie_breaker_nodes=(nodeid,)))

    def prepare(network):
        first, second = network.nodes.values()
        choose(first, 1)
        choose(second, 1)
        for at, node, nodeid in ((5.5, first, 2), (17.5, first, 1), (17.5, second, 2)):
            network.at(at, partial(choose, node, nodeid))

    plan = "seed 1\nnodes 1 2\ntimeouts token=1.0 consensus=1.2\nquorum provider=1 tie_breaker=1\nheal 30\n"
    plan += "0 start 1\n0 start 2\n4 leave 1\n6 start 1\n10 partition 1/2 20\n"
    plan += "15 leave 1\n15 leave 2\n18 start 1\n18 start 2\n"
    assert nodes_that_ran(plan, prepare) == [1, 1, 1]


@pytest.mark.tier("all")
def test_node_with_a_new_disk_does_not_act_by_other_votes_than_the_nodes_that_it_has_joined():
    def prepare(network):
        node = network.nodes[1]
        network.at(3.5, partial(setattr, node, "options", with_three_votes_for_node_1(node.options, 1)))

    plan = f"{THREE}timeouts token=1.0 consensus=1.2\nheal 30\n{STARTED}2 leave 1\n2.5 start 1\n4 lose 1\n"
    plan += "5 stall 2 8\n5 stall 3 8\n6 start 1\n11 partition 1/2,3 19\n"
    plan += "12 unplug 2\n12 unplug 3\n16 start 2\n16 start 3\n"
    assert nodes_that_ran(plan, prepare) == [1, 2, 2]


@pytest.mark.tier("all")
@pytest.mark.parametrize("has_slow_journals", [False, True])
def test_node_with_raised_votes_commits_alone_only_if_the_others_know_of_them(has_slow_journals):
    def prepare(network):
        node = network.nodes[1]
        network.at(5, lambda: node.process.do(partial(quorum_of(node).send_votes, 1, 3)))
        for disk in (network.nodes[2].disk, network.nodes[3].disk) if has_slow_journals else ():
            network.at(4.5, partial(setattr, disk, "perform", lambda steps, done: None))
            network.at(12.5, partial(delattr, disk, "perform"))

    plan = f"{THREE}timeouts token=1.0 consensus=1.2\nkeys ckpt.durable=*\nheal 30\n{STARTED}"
    plan += "2 use 1 12 ckpt\n2 ckpt.open 1 12 one end\n2 ckpt.create 1 12 a 20 end\n10 partition 1/2,3 20\n"
    plan += "12 unplug 2\n12 unplug 3\n19 ckpt.overwrite 1 12 a 1 20\n22 start 2\n22 start 3\n"
    writable = []

    def observe(network):
        prepare(network)
        for at in (20, 28):
            network.at(at, lambda: writable.append(nodes_that_may_write(network)))

    play(plan, observe)
    assert writable == ([[], [2, 3]] if has_slow_journals else [[1], [1]])


def quorum_of(node):
    return node.executive.services[VoteQuorum.id]


def nodes_that_may_write(network):
    running = {nodeid: node for nodeid, node in network.nodes.items() if node.up}
    return [nodeid for nodeid, node in running.items() if node.executive.services[Durable.id].is_writable]


def test_nodes_outside_a_complete_nodelist_do_not_help_to_cover():
    three = VoterSet(((1, 1), (2, 1), (3, 1)), 3, 2)
    assert not three.covers({3, 4, 5})
    assert three._replace(expected=5, needed=3).covers({3, 4, 5})


DEVICE_REMOVED = f"""seed 1\nnodes 1 2 3 4\ntimeouts token=1.0 consensus=1.2
quorum provider=1 device=1 qnetd=1\nheal 42
{STARTED}0 start 4\n4 leave 4\n5 start 4\n8 leave 3\n9 start 3\n12 leave 2\n13 start 2
20 partition 1,2/3,4 15\n35 crash 1
"""


def remove_device_but_on_node_1(network):
    define((1, 2, 3, 4), PROGRAM, 1, hosts=(1, 3))(network)
    for node in (network.nodes[nodeid] for nodeid in (2, 3, 4)):
        keys = without(node.options.keys, "quorum.device") | {"quorum.expected_votes": u32(4)}
        options = replace(node.options, quorum=replace(node.options.quorum, device=None), keys=keys)
        network.at(3, partial(setattr, node, "options", options))


@pytest.mark.tier("all")
def test_half_that_had_the_vote_of_a_removed_device_is_awaited():
    assert nodes_that_ran(DEVICE_REMOVED, remove_device_but_on_node_1) == [1, 1, 3]
