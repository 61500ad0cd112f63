"""Rollbacks, migrations, the end of `two_node`, stalled disks and moving votes never lead to two holders."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import pytest

from aisexec.icmap import u8, u32
from aisexec.services.corosync.votequorum import view
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.corosync.votequorum.view import quorum_view
from aisexec.services.durable.voters import voters
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.layouts import votequorum
from aisexec_tools.sim.cluster.history import Answered
from aisexec_tools.sim.programs.device import NAME, QuorumDevice
from aisexec_tools.sim.programs.program import Pending, pack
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

ROLLED_BACK = f"""{THREE}heal 22
{STARTED}1 use 1 10 amf
4 leave 3
6 amf.order 1 10 maintenance_on cluster
8 leave 2
9 leave 1
10 start 2
10 start 3
"""

RETURNED = """
seed 1
nodes 1 2
quorum provider=1 device=1 qnetd=1
heal 65
0 token 1 10
0 start 1
0 start 2
4 leave 1
5 start 1
9 leave 2
11 leave 1
12 start 1
50 crash 1
50.1 start 2
"""

MIGRATED = f"""{THREE}heal 55
0 corosync 3
0 token 1 10
{STARTED}1.5 leave 2
2 leave 1
3 start 1
40 crash 1
40.1 start 2
"""

MIGRATED_IN_MAINTENANCE = """
seed 1
nodes 1 2
quorum provider=1 device=1 qnetd=1
heal 25
0 start 1
0 start 2
1 use 1 10 amf
8 amf.order 1 10 maintenance_on cluster
10 crash 1
11 leave 2
12 start 2
"""

SPLIT_WITH_DEVICE = """
seed 1
nodes 1 2
timeouts token=1.0 consensus=1.2
quorum provider=1 device=1 qnetd=1
heal 46
0 start 1
0 start 2
10 partition 1/2 36
"""

HALF_MIGRATED = f"""{THREE}heal 25
{STARTED}1 use 1 10 amf
5 amf.order 1 10 maintenance_on cluster
7 leave 2
8 start 2
11 crash 1
12 leave 3
13 start 3
"""

THREE_WITH_DEVICE = f"""
seed 1
nodes 1 2 3
timeouts token=1.0 consensus=1.2
quorum provider=1 device=1 qnetd=1
heal 46
{STARTED}"""

GROWN = f"""{THREE}heal 18
0 start 1
0 start 2
6 reload 1
6.2 crash 1
8 start 3
"""

TOGGLED = f"""{THREE}heal 12
{STARTED}1 use 2 11 amf
1 use 3 12 amf
4 amf.order 2 11 maintenance_on cluster
5.9 stall 1 3
5.9 stall 2 3
6 amf.order 2 11 maintenance_off cluster
7 amf.order 3 12 maintenance_on cluster
"""


def runs_corosync(*periods):
    def prepare(network):
        for nodeid, begin, end in periods:
            node = network.nodes[nodeid]
            node.is_corosync = begin == 0
            network.at(begin, lambda node=node: setattr(node, "is_corosync", True))
            network.at(end, lambda node=node: setattr(node, "is_corosync", False))

    return prepare


def test_disk_of_a_rolled_back_node_counts_as_lost():
    rollback = runs_corosync((2, 9.5, 1000))
    assert nodes_that_ran(ROLLED_BACK, rollback) == [1]


def test_lease_of_a_rolled_back_node_stays_on_record():
    rollback = runs_corosync((1, 4.9, 11.9))
    assert nodes_that_ran(RETURNED, rollback) == [1, 2, 1]


def test_node_that_comes_from_corosync_starts_nothing_until_its_peer_is_confirmed_off():
    migration = runs_corosync((1, 0, 2.9), (2, 0, 2.9))
    assert nodes_that_ran(MIGRATED, migration) == []
    assert nodes_that_ran(MIGRATED + "5 use 1 10 amf\n6 amf.order 1 10 gone 2\n", migration) == [1]


def test_maintenance_needs_disks_that_cover_while_a_node_runs_corosync():
    migration = runs_corosync((2, 0, 11.5))
    assert nodes_that_ran(MIGRATED_IN_MAINTENANCE, migration) == [1]


def test_node_without_history_doubts_absent_nodes_beside_a_corosync_member():
    assert nodes_that_ran(HALF_MIGRATED, runs_corosync((3, 0, 12.9), (2, 7.9, 1000))) == [1]


def devices(timeouts, *outages):
    """Set each node's `quorum.device.timeout`, and kill its corosync-qdevice for some periods."""

    def prepare(network):
        for node, timeout in zip(network.nodes.values(), timeouts, strict=True):
            options = node.options
            quorum = replace(options.quorum, device=replace(options.quorum.device, timeout=timeout))
            keys = {**options.keys, "quorum.device.timeout": u32(timeout)}
            node.options = replace(options, keys=keys, quorum=quorum)
        for nodeid, begin, end in outages:
            clients = network.nodes[nodeid].clients
            network.at(begin, partial(clients.exit, 1))
            network.at(begin, partial(network.arbiter.disconnect, nodeid, begin))
            network.at(end, partial(clients.use, 1, QuorumDevice.service))

    return prepare


def test_term_ends_when_the_vote_returns_after_a_break():
    outages = devices((10_000, 10_000), (1, 20, 28), (2, 27.5, 45))
    assert nodes_that_ran(SPLIT_WITH_DEVICE, outages) == [1, 1]


def test_fresh_term_waits_for_the_device_timeout_of_the_absent_node():
    assert nodes_that_ran(SPLIT_WITH_DEVICE, devices((10_000, 5000), (1, 20, 45))) == [1, 2]


def set_master_wins(device):
    layout = votequorum.QDEVICE_MASTER_WINS_REQUEST
    request = pack(layout, votequorum.VotequorumRequest.QDEVICE_MASTER_WINS, layout.size, NAME, 1)
    device.want(Pending("master", request))


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("master_wins", "steps"), [(False, "28.6 leave 1\n"), (True, "")])
def test_break_in_the_votes_counts_on_a_member_that_is_not_the_coordinator(monkeypatch, master_wins, steps):
    def prepare(network):
        define((1, 2, 3), PROGRAM, 1, hosts=(2, 3))(network)
        devices([10_000] * 3, (1, 20, 1000), (2, 20, 28), (3, 27.5, 45))(network)
        for node in network.nodes.values():
            quorum = node.options.quorum
            quorum = replace(quorum, expected_votes=5, device=replace(quorum.device, votes=2))
            keys = {**node.options.keys, "quorum.expected_votes": u32(5), "quorum.device.votes": u32(2)}
            node.options = replace(node.options, quorum=quorum, keys=keys)

    if master_wins:
        create = QuorumDevice.__init__
        monkeypatch.setattr(
            QuorumDevice, "__init__", lambda one, *args: create(one, *args) or set_master_wins(one)
        )
    ran = nodes_that_ran(THREE_WITH_DEVICE + "10 partition 1,2/3 36\n" + steps, prepare)
    assert ran == ([2] if master_wins else [2, 2])


def test_maintenance_ends_if_a_device_replaces_a_disk_that_confirmed_it():
    def prepare(network):
        define((1, 2, 3), PROGRAM, 1, hosts=(1, 2))(network)
        devices([5000] * 3)(network)
        for node in network.nodes.values():
            options = node.options
            pair = replace(
                options,
                addresses={one: options.addresses[one] for one in (1, 2)},
                quorum=replace(options.quorum, expected_votes=2),
                keys=without(options.keys, "nodelist.node.2.") | {"quorum.expected_votes": u32(3)},
            )
            node.options = replace(
                options,
                quorum=replace(options.quorum, device=None, expected_votes=3),
                keys=without(options.keys, "quorum.device") | {"quorum.expected_votes": u32(3)},
            )
            network.at(8, partial(setattr, node, "options", pair))
        network.at(10, partial(network.nodes[1].clients.use, 1, QuorumDevice.service))

    steps = "1 use 1 10 amf\n4 leave 2\n6 amf.order 1 10 maintenance_on cluster\n9 reload 1\n"
    plan = THREE_WITH_DEVICE + steps + "11 leave 3\n16 crash 1\n18 start 2\n"
    assert nodes_that_ran(plan, prepare) == [1]


def test_reload_that_adds_nodes_is_committed_only_when_enough_have_joined():
    seen = []

    def prepare(network):
        pair_that_grows(network)
        for time in (5.5, 7.0, 12.0):
            network.at(time, lambda: seen.append(not charters_of(network, 1).is_changing))

    play(GROWN.replace("6.2 crash 1\n", ""), prepare)
    assert seen == [True, False, True]


def test_daemon_that_restarts_with_other_voters_keeps_what_the_agreed_ones_allow():
    steps = "1 use 1 10 amf\n4.5 amf.order 1 10 maintenance_on cluster\n6 crash 1\n6 crash 2\n6.5 start 1\n"
    steps += "7 partition 1/2,3 11\n7.5 start 2\n7.5 start 3\n"
    assert nodes_that_ran(f"{THREE}heal 18\n0 start 1\n0 start 2\n{steps}", pair_that_grows) == [1]


def test_reload_of_the_votes_that_only_one_side_applies_needs_proof():
    def prepare(network):
        for nodeid, node in network.nodes.items():
            votes, options = 3 if nodeid == 1 else 1, node.options
            keys = {"nodelist.node.0.quorum_votes": 3, "quorum.expected_votes": 5, "quorum.votes": votes}
            keys = {**options.keys, **{key: u32(value) for key, value in keys.items()}}
            quorum = replace(options.quorum, expected_votes=5, votes=votes)
            weighted = replace(options, keys=keys, quorum=quorum)
            network.at(5.5, partial(setattr, node, "options", weighted))

    plan = f"{THREE}timeouts token=1.0 consensus=1.2\nheal 20\n{STARTED}"
    plan += "6.5 partition 1/2,3 13.5\n8 reload 1\n"
    assert nodes_that_ran(plan, prepare) == [1, 2]


def test_unconfirmed_two_node_does_not_keep_services_when_it_is_cut_off():
    def prepare(network):
        devices([5000] * 2)(network)
        options = network.nodes[1].options
        keys = {"quorum.two_node": u8(1), "quorum.expected_votes": u32(2)}
        quorum = replace(options.quorum, device=None, two_node=True, expected_votes=2)
        pair = replace(options, keys=without(options.keys, "quorum.device") | keys, quorum=quorum)
        network.at(5.5, partial(setattr, network.nodes[1], "options", pair))

    steps = "5 crash 1\n5.2 stall 2 7\n6 start 1\n6 unvoted 1 34\n12 unplug 2\n13 start 2\n"
    plan = SPLIT_WITH_DEVICE.replace("10 partition 1/2 36", "12 partition 1/2 28")
    assert nodes_that_ran(plan + steps, prepare) == [1, 2]


def test_new_voters_count_only_once_all_members_have_them():
    seen = []

    def prepare(network):
        for node in network.nodes.values():
            quorum = replace(node.options.quorum, last_man_standing=True)
            network.at(2, partial(setattr, node, "options", replace(node.options, quorum=quorum)))
        for time in (2.5, 8, 13, 18):
            network.at(time, lambda: seen.append(charters_of(network, 1).is_proof_only))

    restarts = "".join(f"{5 * one - 2} leave {one}\n{5 * one} start {one}\n" for one in (1, 2, 3))
    play(f"{THREE}heal 19\n{STARTED}{restarts}", prepare)
    assert seen == [False, False, False, True]


def test_restarted_nodes_remember_that_an_absent_node_has_more_votes():
    def prepare(network):
        options = network.nodes[1].options
        keys = {"nodelist.node.0.quorum_votes": 3, "quorum.expected_votes": 5, "quorum.votes": 3}
        keys = {**options.keys, **{key: u32(value) for key, value in keys.items()}}
        weighted = replace(options, keys=keys, quorum=replace(options.quorum, expected_votes=5, votes=3))
        network.at(2, partial(setattr, network.nodes[1], "options", weighted))
        network.at(28, lambda: claims.extend(ledger_of(network, n).decision.claim(Use.ALL) for n in (1, 2)))

    claims = []
    steps = "3 leave 1\n5 start 1\n10 unplug 2\n10 unplug 3\n14 partition 1/2,3 16\n15 start 2\n15 start 3\n"
    assert nodes_that_ran(f"{THREE}heal 30\n{STARTED}{steps}", prepare) == [1, 2, 1]
    assert claims == [Claim.EVERYTHING, Claim.NOTHING]


def test_votes_that_are_set_at_run_time_reach_the_charter():
    seen = []

    def prepare(network):
        def set_votes():
            node = network.nodes[1]
            node.process.do(lambda: node.executive.services[VoteQuorum.id].send_votes(1, 3))

        network.at(3, set_votes)
        for time in (2, 4):
            network.at(time, lambda: seen.extend(one.voters.votes[0] for one in charters_of(network, 2).each))

    play(f"{THREE}heal 5\n{STARTED}", prepare)
    assert seen == [(1, 1), (1, 3)]


@pytest.mark.tier("all")
@pytest.mark.parametrize("knows_of_two_node", [True, False])
def test_lone_node_with_two_node_among_three_does_not_act(monkeypatch, knows_of_two_node):
    def prepare(network):
        for node in network.nodes.values():
            keys = {**node.options.keys, "quorum.two_node": u8(1)}
            quorum = replace(node.options.quorum, two_node=True)
            node.options = replace(node.options, quorum=quorum, keys=keys)

    unaware = {"two_node": False, "may_be_shared": False}
    if not knows_of_two_node:  # quorum that the ledger cannot explain does not pass for an operator's word
        monkeypatch.setattr(view, "quorum_view", lambda context: quorum_view(context)._replace(**unaware))
    ran = nodes_that_ran(f"{THREE}heal 25\n{STARTED}8 partition 1/2,3 17\n", prepare)
    assert ran == ([1] if knows_of_two_node else [1, 2])


@pytest.mark.tier("all")
def test_quorum_that_a_rolling_restart_has_kept_low_reaches_the_records():
    def prepare(network):
        for nodeid in (1, 2, 3):
            node = network.nodes[nodeid]
            options = node.options
            node.options = replace(
                options,
                addresses={one: options.addresses[one] for one in (1, 2, 3)},
                quorum=replace(options.quorum, expected_votes=3),
                keys=without(options.keys, "nodelist.node.3.") | {"quorum.expected_votes": u32(3)},
            )
            network.at(2, partial(setattr, node, "options", options))

    plan = f"seed 1\nnodes 1 2 3 4\ntimeouts token=1.0 consensus=1.2\nquorum provider=1\nheal 40\n{STARTED}"
    plan += "".join(f"{4 * one - 1} leave {one}\n{4 * one} start {one}\n" for one in (1, 2, 3))
    plan += "16 partition 1,2,4/3 8\n19 start 4\n24 partition 1,2/3,4 16\n"
    assert nodes_that_ran(plan, prepare) == [1, 2, 3, 1, 2]


@pytest.mark.tier("all")
def test_operator_lets_a_minority_act_by_lowering_the_expected_votes():
    claims = []

    def prepare(network):
        def lower():
            node = network.nodes[1]
            node.process.do(lambda: node.executive.services[VoteQuorum.id].send_expected_votes(1))

        network.at(8, lower)
        for time in (7, 14, 22):
            network.at(time, lambda: claims.append(ledger_of(network, 1).decision.claim(Use.SERVICES)))

    plan = "seed 1\nnodes 1 2 3 4 5\nquorum provider=1\nheal 23\n"
    plan += "".join(f"0 start {one}\n" for one in range(1, 6))
    plan += "".join(f"3 unplug {one}\n" for one in range(2, 6)) + "15 start 2\n"
    play(plan, prepare)
    assert claims == [Claim.NOTHING, Claim.EVERYTHING, Claim.EVERYTHING]


def listing(options, count):
    """Return the options that `aisctl node add` or `remove` writes for the first `count` nodes."""
    keys = {**options.keys, "quorum.expected_votes": u32(count), "quorum.two_node": u8(count == 2)}
    for place in range(count, 3):
        keys = without(keys, f"nodelist.node.{place}.")
    quorum = replace(options.quorum, expected_votes=count, two_node=count == 2)
    addresses = {one: options.addresses[one] for one in range(1, count + 1)}
    return replace(options, addresses=addresses, quorum=quorum, keys=keys)


@pytest.mark.parametrize(("before", "after"), [(1, 2), (2, 3), (3, 2), (2, 1)])
def test_adding_or_removing_one_node_is_confirmed_without_a_new_ring(before, after):
    confirmed = []

    def prepare(network):
        define((1, 2, 3), PROGRAM, 1, hosts=(1,))(network)
        for node in network.nodes.values():
            network.at(7, partial(setattr, node, "options", listing(node.options, after)))
            node.options = listing(node.options, before)
        network.at(12, lambda: confirmed.extend(one.voters for one in charters_of(network, 1).each))

    steps = "".join(f"0 start {one}\n" for one in range(1, before + 1))
    steps += f"5 leave {before}\n" * (after < before)
    play(f"{THREE}heal 13\n{steps}8 reload 1\n", prepare)
    # With `two_node`, the old voters stay until both servers have stored the new ones.
    assert [len(one.nodes) for one in confirmed] == ([1, 2] if before == 1 else [after])


def test_pair_does_not_wait_for_the_third_node_that_it_has_removed():
    waits = []

    def prepare(network):
        define((1, 2, 3), PROGRAM, 1, hosts=(1, 2))(network)
        for node in network.nodes.values():
            network.at(10, partial(setattr, node, "options", listing(node.options, 2)))
        network.at(19, lambda: waits.extend(ledger_of(network, 2).explain.waiting_for(Use.SERVICES)))

    play(f"{THREE}heal 20\n{STARTED}3 unplug 3\n11 reload 1\n13 unplug 1\n", prepare)
    assert [wait.split()[0] for wait in waits] == ["node1"]


@pytest.mark.tier("all")
def test_tie_breaker_with_lowered_votes_lets_one_half_act():
    plan = f"seed 1\nnodes 1 2 3 4\nquorum provider=1 tie_breaker=1\nheal 36\n{STARTED}0 start 4\n"
    ran = nodes_that_ran(plan + "4 leave 4\n16 partition 1,2/3,4 20\n24 start 4\n", expect_three_votes)
    assert ran == [1]


@pytest.mark.tier("all")
def test_change_that_a_lowered_quorum_has_committed_survives():
    plan = f"""seed 1\nnodes 1 2 3 4 5\nquorum provider=1\nkeys ckpt.durable=*\nheal 34
{STARTED}0 start 4\n0 start 5\n2 use 1 12 ckpt\n2 ckpt.open 1 12 one end\n2 ckpt.create 1 12 a 20 end
4 leave 4\n4 leave 5\n10 partition 1,2/3,4,5 24\n19 ckpt.overwrite 1 12 a 1 20\n22 start 4\n24 start 5
36 use 2 14 ckpt\n36 ckpt.open 2 14 one end\n36 ckpt.read 2 14 a
"""
    answers = [one for one in play(plan, expect_three_votes).records if isinstance(one, Answered)]
    assert answers[-1].result[0].startswith(b"message 2")


def pair_that_grows(network):
    """Start nodes 1 and 2 with `two_node`, and add node 3 to their files without removing that key."""
    grown = {}
    for nodeid, node in network.nodes.items():
        keys = {**node.options.keys, "quorum.two_node": u8(1)}
        grown[nodeid] = replace(node.options, quorum=replace(node.options.quorum, two_node=True), keys=keys)
        keys = without(keys, "nodelist.node.2.")
        node.options = replace(
            node.options,
            addresses={one: node.options.addresses[one] for one in (1, 2)},
            quorum=replace(grown[nodeid].quorum, expected_votes=2),
            keys=keys | {"quorum.expected_votes": u32(2)},
        )

    def grow():
        for nodeid, options in grown.items():
            network.nodes[nodeid].options = options
        network.nodes[3].disk.ring_seq = 8  # it has run corosync, so its disk is not new

    network.at(5, grow)


def test_guard_gets_a_lease_as_soon_as_two_node_ends():
    assert nodes_that_ran(GROWN, pair_that_grows) == [1]


def test_node_needs_a_lease_at_once_after_two_node_while_the_others_still_need_proof():
    seen = []

    def look(network):
        seen.append((ledger_of(network, 1).decision.kept, charters_of(network, 2).proof_for(1)))

    def prepare(network):
        pair_that_grows(network)
        for time in (5.5, 7.0):
            network.at(time, partial(look, network))

    play(GROWN.replace("6.2 crash 1\n", ""), prepare)
    assert seen == [(Use.ALL, Use.ALL), (Use.NONE, Use.ALL)]


def charters_of(network, nodeid):
    return ledger_of(network, nodeid).facts.memory.charters


def test_lease_is_lifted_only_when_no_pending_write_has_one():
    seen = []

    def prepare(network):
        for time in (5.5, 7.5, 11.0):
            network.at(time, lambda: seen.append(ledger_of(network, 1).explain.is_unleased(1)))

    play(TOGGLED, prepare)
    assert seen == [True, False, True]


@pytest.mark.tier("all")
def test_device_votes_that_a_rolling_restart_has_kept_are_counted():
    """The new files give the device one vote, but votequorum goes on counting two."""
    counted = []

    def with_votes(options, votes):
        keys = {**options.keys, "quorum.expected_votes": u32(3 + votes), "quorum.device.votes": u32(votes)}
        device = replace(options.quorum.device, votes=votes)
        quorum = replace(options.quorum, expected_votes=3 + votes, device=device)
        return replace(options, keys=keys, quorum=quorum)

    def prepare(network):
        for node in network.nodes.values():
            node.options = with_votes(node.options, 2)
            network.at(2, lambda node=node: setattr(node, "options", with_votes(node.options, 1)))
        network.at(19, lambda: counted.append(voters(ledger_of(network, 1).context).device))

    plan = "seed 1\nnodes 1 2 3\ntimeouts token=1.0 consensus=1.2\nquorum provider=1 device=1 qnetd=1\n"
    plan += f"heal 20\n{STARTED}3 leave 2\n4 start 2\n8 leave 1\n9 start 1\n13 leave 3\n14 start 3\n"
    play(plan, prepare)
    assert counted == [2]
