"""Early consensus halves the time to a new ring, and only in rings whose members have all agreed to it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec_tools.sim.cluster.history import Regular
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import Step, parse
from tests.conftest import variant

TOKEN, CONSENSUS = 5.0, 6.0
EARLY_TOKEN = 0.7
FAULT = 24.0
"""The time of each test's fault. The checkers of early consensus regard the start as forgotten by then."""
EARLY = (TOKEN, (TOKEN + CONSENSUS) / 2)
LATE = (TOKEN + CONSENSUS - 1, TOKEN + CONSENSUS + 0.5)
"""The ranges of seconds from a fault to the next ring, with early consensus and without."""


def plan_of(*steps, nodes=5, network="", quorum="provider=1", setup="", early=0.0):
    ids = range(1, nodes + 1)
    timeouts = f"token={TOKEN} consensus={CONSENSUS} token_retransmit=1.19 hold=0.94"
    return parse(f"""
        seed 1
        nodes {" ".join(map(str, ids))}
        network latency=0.0002 {network}
        quorum {quorum}
        timeouts {timeouts} early_consensus=1 early_token={early}
        heal {FAULT + 3 * TOKEN}
        {setup}
    """ + "\n".join([*(f"0 start {n}" for n in ids), *(f"{FAULT + at} {step}" for at, step in steps)]))


def rings(history):
    """Return each node's rings between the fault and the healing, as (seconds since the fault, members)."""
    found = {}
    for record in history.records:
        if isinstance(record, Regular) and FAULT <= record.at < history.healed_at:
            found.setdefault(record.incarnation[0], []).append((record.at - FAULT, record.members))
    return found


def checked(plan):
    result = run(plan)
    assert not result.failed, f"{result.what}\n{result.crash}"
    return rings(result.history)


def assert_ring(found, members, within):
    for nodeid in members:
        seconds, formed = found[nodeid][0]
        assert formed == members
        assert within[0] <= seconds <= within[1]


@pytest.mark.parametrize("network", ["", variant("knet=1")])
def test_dead_nodes_are_dropped_in_half_the_time(network):
    assert_ring(checked(plan_of((0, "crash 1"), (0, "crash 4"), network=network)), (2, 3, 5), EARLY)


def test_each_node_gets_a_whole_token_timeout_from_its_last_sign_of_life():
    found = checked(plan_of((0, "crash 1"), (2, "crash 4")))
    assert_ring(found, (2, 3, 5), (2 + EARLY[0], 2 + EARLY[1]))


@pytest.mark.tier("all")
@pytest.mark.parametrize("begin", [0.0, 0.1, 3.0, 4.9])
def test_node_that_pauses_while_another_is_dead_stays(begin):
    found = checked(plan_of((0, "crash 1"), (begin, f"pause 3 {0.99 * TOKEN}"), nodes=4))
    assert_ring(found, (2, 3, 4), (TOKEN, LATE[1]))


def test_pause_of_all_nodes_removes_none():
    pauses = ((0, f"pause {nodeid} {2 * TOKEN + nodeid / 2}") for nodeid in (1, 2, 3))
    found = checked(plan_of(*pauses, nodes=3))
    assert {members for some in found.values() for _, members in some} <= {(1, 2, 3)}


@pytest.mark.tier("all")
def test_network_outage_shorter_than_the_token_timeout_removes_none():
    found = checked(plan_of((0, f"partition 1/2/3 {0.9 * TOKEN}"), nodes=3, network="knet=1"))
    assert {members for some in found.values() for _, members in some} <= {(1, 2, 3)}


def test_minority_forms_its_ring_before_the_majority():
    found = checked(plan_of((0, "partition 1,2/3,4,5 20")))
    assert_ring(found, (1, 2), EARLY)
    assert_ring(found, (3, 4, 5), (found[1][0][0], EARLY[1]))


@pytest.mark.tier("all")
def test_node_that_hears_the_others_but_is_not_heard_leaves_in_time():
    mute = [(0, f"cut 5 {nodeid} 20") for nodeid in (1, 2, 3, 4)]
    deaf = [(3, f"cut {nodeid} 5 20") for nodeid in (1, 2, 3, 4)]
    found = checked(plan_of(*mute, *deaf))
    assert_ring(found, (5,), EARLY)
    assert_ring(found, (1, 2, 3, 4), EARLY)


@pytest.mark.tier("all")
def test_halves_with_a_quorum_device_both_form_early():
    found = checked(plan_of((0, "partition 1,2/3,4 20"), nodes=4, quorum="provider=1 device=1"))
    assert_ring(found, (1, 2), EARLY)
    assert_ring(found, (3, 4), EARLY)


@pytest.mark.tier("all")
@pytest.mark.parametrize("network", ["", variant("knet=1")])
def test_one_way_link_costs_one_token_timeout_and_one_probe_round(network):
    found = checked(plan_of((0, "cut 2 3 20"), network=network))
    assert_ring(found, (1, 2, 4, 5), (TOKEN - 0.1, TOKEN + 1))
    assert_ring(found, (3,), (TOKEN - 0.1, TOKEN + 2))
    assert len(found[1]) == 1


@pytest.mark.parametrize(
    ("setup", "early"), [("0 corosync 3", 0), ("0 token 3 1.01", 0), ("0 corosync 3", EARLY_TOKEN)]
)
def test_ring_with_other_software_or_timeouts_waits_for_consensus(setup, early):
    assert_ring(checked(plan_of((0, "crash 1"), nodes=3, setup=setup, early=early)), (2, 3), LATE)


@pytest.mark.parametrize("network", ["", variant("knet=1")])
@pytest.mark.parametrize("fault", ["partition 1/2,3 4", variant("crash 1"), variant("pause 1 4")])
def test_early_token_drops_a_silent_node_in_about_a_second(fault, network):
    found = checked(plan_of((0, fault), nodes=3, network=network, early=EARLY_TOKEN))
    assert_ring(found, (2, 3), (EARLY_TOKEN, 1.2))
    if fault != "crash 1":
        seconds, members = found[1][-1]
        assert (members, 4 < seconds < 5) == ((1, 2, 3), True)


@pytest.mark.tier("all")
@pytest.mark.parametrize("seconds", [0.72, 0.83, 0.9])
def test_node_that_returns_while_it_is_dropped_costs_no_consensus_timeout(seconds):
    found = checked(plan_of((0, f"partition 1,2/3 {seconds}"), nodes=3, early=EARLY_TOKEN))
    assert all(some[-1][1] == (1, 2, 3) and some[-1][0] < 3 * EARLY_TOKEN for some in found.values())


@pytest.mark.tier("all")
def test_commit_token_that_a_returning_node_drops_costs_one_token_timeout():
    """Node 1 commits to a ring of all three just as node 3 gives up the others."""
    found = checked(plan_of((0, "partition 1,2/3 0.78"), nodes=3, early=EARLY_TOKEN))
    limit = TOKEN + 2 * EARLY_TOKEN
    assert limit < EARLY_TOKEN + CONSENSUS, "the limit must rule out a consensus timeout"
    assert all(some[-1][1] == (1, 2, 3) and some[-1][0] < limit for some in found.values())


@pytest.mark.tier("all")
def test_failing_links_remove_no_node_with_an_early_token():
    found = checked(plan_of(nodes=3, network="knet=1", early=EARLY_TOKEN))
    assert {members for some in found.values() for _, members in some} <= {(1, 2, 3)}


@pytest.mark.parametrize(("is_offered", "within"), [(False, LATE), (True, EARLY)])
def test_reload_withdraws_or_makes_the_offer_of_one_node(is_offered, within):
    plan = plan_of((0, "crash 1"), nodes=3)
    simulation = Simulation(replace(plan, steps=(*plan.steps, Step(10.0, "reload", ("2",)))), trace=False)
    node = simulation.network.nodes[3]
    reloaded = replace(node.settings, early_consensus=is_offered)
    node.config_files.settings = replace(node.settings, early_consensus=not is_offered)
    simulation.network.at(5.0, setattr, node.config_files, "settings", reloaded)
    result = simulation.run()
    assert not result.failed, f"{result.what}\n{result.crash}"
    assert_ring(rings(result.history), (2, 3), within)
