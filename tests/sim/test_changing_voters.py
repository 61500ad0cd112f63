"""A lock has one holder although votes change, nodelists differ or a device's vote lingers."""

from dataclasses import replace
from itertools import cycle
from unittest.mock import patch

import pytest

from aisexec.config.types.quorum import DeviceOptions
from aisexec.icmap import u8, u32
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.ledger import codec
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import NO_TERM, BeginTerm, Memory
from aisexec.services.ledger.stages import RingStage
from aisexec_ipc.layouts.votequorum import QDEVICE_MASTER_WINS_REQUEST, VotequorumRequest
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.sim.cluster.disk import Disk
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.node import DEVICE_PID
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.programs import device
from aisexec_tools.sim.programs.program import Pending, pack
from aisexec_tools.sim.services.lck import exclusion

LINGERING_VOTE = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 30
0 start 1
0 start 2
3 use 1 11 lck
3 lck.open 1 11 one
3 lck.hold 1 11 1000
4 use 2 12 lck
4 lck.open 2 12 one
4 lck.hold 2 12 1000
5 partition 1/2 25
"""

LAST_MAN_STANDING = """
seed 1
nodes 1 2 3 4 5
quorum provider=1 wait_for_all=1
heal 34
0 start 1
0 start 2
0 start 3
0 start 4
0 start 5
2 use 1 11 lck
2 lck.open 1 11 one
2 lck.hold 1 11 1000
3 partition 1,2,3/4,5 15
18 partition 1,2/3,4,5 16
22 use 4 14 lck
22 lck.open 4 14 one
22 lck.hold 4 14 1000
"""

ADDED_VOTES = """
seed 1
nodes 1 2 3 4
quorum provider=1
heal 22
0 start 1
0 start 2
0 start 3
0 start 4
3 partition 1,2/3,4 11
10 use 2 12 lck
10 lck.open 2 12 one
10 lck.hold 2 12 1000
10 use 3 13 lck
10 lck.open 3 13 one
10 lck.hold 3 13 1000
14 partition 1,3,4/2 8
"""

OLD_NODELIST = """
seed 1
nodes 1 2 3 4
quorum provider=1
heal 16
0 start 2
0 start 3
0 start 4
6 use 4 14 lck
6 lck.open 4 14 one
6 lck.hold 4 14 1000
9 partition 1,2,3/4 7
9 crash 2
9 crash 3
9.2 start 1
9.2 start 2
9.2 start 3
10 use 2 12 lck
10 lck.open 2 12 one
10 lck.hold 2 12 1000
"""

ODD_TOTAL = """
seed 1
nodes 1 2
quorum provider=1 wait_for_all=1 tie_breaker=1
heal 18
0 votes 2 2
0 start 1
0 start 2
3 partition 1/2 15
8 use 1 11 lck
8 lck.open 1 11 one
8 lck.hold 1 11 1000
8 use 2 12 lck
8 lck.open 2 12 one
8 lck.hold 2 12 1000
"""

TWO_HALVES = """
seed 1
nodes 1 2 3 4
quorum provider=1 tie_breaker=1
heal 24
0 start 1
0 start 2
0 start 3
0 start 4
2 reload 1
3 partition 1/2,3,4 6
9 partition 1,3/2,4 15
14 use 1 11 lck
14 lck.open 1 11 one
14 lck.hold 1 11 1000
14 use 2 12 lck
14 lck.open 2 12 one
14 lck.hold 2 12 1000
"""

DEVICE_NOT_EXPECTED = """
seed 1
nodes 1 2
quorum provider=1 device=1 qnetd=1
heal 20
0 votes 1 2
0 start 1
0 start 2
3 partition 1/2 17
3 unvoted 1 17
4 crash 1
4 crash 2
5 start 1
5 start 2
10 use 1 11 lck
10 lck.open 1 11 one
10 lck.hold 1 11 1000
10 use 2 12 lck
10 lck.open 2 12 one
10 lck.hold 2 12 1000
"""

ROLLING_RESTART = """
seed 1
nodes 1 2
quorum provider=1 tie_breaker=1
heal 17
0 start 1
0 start 2
2 leave 2
3.5 start 2
6 partition 1/2 11
10 use 1 11 lck
10 lck.open 1 11 one
10 lck.hold 1 11 1000
10 use 2 12 lck
10 lck.open 2 12 one
10 lck.hold 2 12 1000
"""

FORK = """
seed 1
nodes 1 2 3 4 5
quorum provider=1 wait_for_all=1 tie_breaker=1
heal 36
0 start 1
0 start 2
0 start 3
0 start 4
0 start 5
2 partition 1,2,3,4/5 4
6 partition 1,2/3/4/5 4
10 pause 1 12
10 partition 1/2,3,4,5 8
18 unplug 4
18 unplug 5
18 partition 1,4,5/2,3 18
20 start 4
20 start 5
28 use 1 11 lck
28 lck.open 1 11 one
28 lck.hold 1 11 1000
28 use 2 12 lck
28 lck.open 2 12 one
28 lck.hold 2 12 1000
"""

UNSYNCED_RECORD = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 50
0 start 1
0 start 2
4 crash 1
4.1 token 1 5
4.2 stall 2 30
6 start 1
9 crash 2
9.1 start 2
13 use 1 11 lck
13 lck.open 1 11 one
13 lck.hold 1 11 1000
18 partition 1/2 32
18 unvoted 1 32
18 unplug 2
18.1 start 2
19 use 2 12 lck
19 lck.open 2 12 one
19 lck.hold 2 12 1000
"""

CONFIRMED_OFF_IN_TURN = """
seed 1
nodes 1 2 3 4 5
quorum provider=1 device=1 qnetd=1
heal 52
0 start 1
0 start 2
0 start 3
0 start 4
0 start 5
1 use 1 10 amf
4 partition 1,2/3,4,5 48
4 unvoted 1 40
4 unvoted 2 40
12 unplug 3
13 amf.gone 1 10 3
17 start 3
21 unplug 4
22 amf.gone 1 10 4
26 start 4
30 unplug 5
31 amf.gone 1 10 5
35 start 5
38 use 3 13 lck
38 lck.open 3 13 one
38 lck.hold 3 13 1000
38 use 1 11 lck
38 lck.open 1 11 one
38 lck.hold 1 11 1000
44 unvoted 3 8
44 unvoted 4 8
44 unvoted 5 8
"""


def has_two_holders(plan, prepare):
    """Run a plan after `prepare` has added what plans cannot say, and judge only lock exclusion."""
    simulation = Simulation(parse(plan), trace=False)
    prepare(simulation.network)
    result = simulation.run()
    simulation.network.end()
    assert not result.failed, result.what
    try:
        exclusion.check(result.history)
    except Violation:
        return True
    return False


def configure(node, keys, **options):
    quorum = replace(node.options.quorum, **options)
    node.options = replace(node.options, quorum=quorum, keys={**node.options.keys, **keys})


@pytest.mark.parametrize("rates", [(1.0, 1.0), (0.95, 1.05)])
def test_node_may_count_the_vote_of_a_killed_device_until_its_timeout(monkeypatch, rates):
    clocks = cycle(rates)
    monkeypatch.setattr(Network, "_clock", lambda _: (1000.0, next(clocks)))

    def prepare(network):
        def kill_device():
            network.nodes[1].clients.exit(DEVICE_PID)
            network.arbiter._reports.pop(1)
            network.arbiter._voting.pop(1)

        keys = {"quorum.device.timeout": u32(10000), "quorum.device.sync_timeout": u32(30000)}
        for node in network.nodes.values():
            configure(node, keys, device=DeviceOptions(votes=1))
        network.at(12.0, kill_device)

    assert not has_two_holders(LINGERING_VOTE, prepare)


@pytest.mark.tier("all")
def test_record_that_a_restarted_daemon_acknowledges_survives_a_power_cut(monkeypatch):
    assert not has_two_holders(UNSYNCED_RECORD, lambda network: None)
    monkeypatch.setattr(Disk, "sync_files", lambda disk: None)  # the sync fails, and the daemon knows
    assert not has_two_holders(UNSYNCED_RECORD, lambda network: None)


@pytest.mark.tier("all")
def test_ring_without_quorum_accepts_no_proof_while_others_may_have_quorum():
    """With master_wins, two of five nodes have enough votes, but so have the three that they confirm off."""
    start = device.QuorumDevice.__init__

    def start_as_master(self, *arguments):
        start(self, *arguments)
        layout, request = QDEVICE_MASTER_WINS_REQUEST, VotequorumRequest.QDEVICE_MASTER_WINS
        self.want(Pending("master", pack(layout, request, layout.size, device.NAME, 1)))

    with patch.object(device.QuorumDevice, "__init__", start_as_master):
        assert not has_two_holders(CONFIRMED_OFF_IN_TURN, lambda network: None)


@pytest.mark.tier("all")
def test_last_man_standing_gives_quorum_to_two_partitions_but_only_one_acts():
    def prepare(network):
        for node in network.nodes.values():
            configure(node, {"quorum.last_man_standing": u8(1)}, last_man_standing=True)

    assert not has_two_holders(LAST_MAN_STANDING, prepare)


def test_votes_that_an_operator_has_added_count_for_the_cover():
    def prepare(network):
        def add_votes():
            network.nodes[1].executive.services[VoteQuorum.id].send_votes(1, 3)
            network.nodes[1].carry_out()

        network.at(2.0, add_votes)

    assert not has_two_holders(ADDED_VOTES, prepare)


def test_coordinator_waits_for_a_node_that_only_other_members_have_in_their_nodelist():
    def prepare(network):
        node = network.nodes[1]
        keys = {key: one for key, one in node.options.keys.items() if not key.startswith("nodelist.node.3.")}
        addresses = {nodeid: node.options.addresses[nodeid] for nodeid in (1, 2, 3)}
        node.options = replace(node.options, addresses=addresses, keys=keys)
        configure(node, {"quorum.expected_votes": u32(3)}, expected_votes=3)

    assert not has_two_holders(OLD_NODELIST, prepare)


@pytest.mark.parametrize("plan", [ODD_TOTAL, DEVICE_NOT_EXPECTED], ids=["tie breaker", "device"])
def test_only_one_of_two_quorums_with_weighted_votes_acts(plan):
    assert not has_two_holders(plan, lambda network: None)


def test_only_one_half_wins_with_a_list_of_tie_breakers():
    def prepare(network):
        kinds = dict.fromkeys(("tie_breaker", "configured_tie_breaker"), TieBreaker.LIST)
        for node in network.nodes.values():
            configure(node, {}, tie_breaker_nodes=(1, 2), **kinds)

    plan = TWO_HALVES.replace("2 reload 1\n", "")
    assert not has_two_holders(plan, prepare)


def test_tie_breaker_that_a_reload_has_removed_counts_until_a_restart():
    def prepare(network):
        kinds = dict.fromkeys(("tie_breaker", "configured_tie_breaker"), TieBreaker.NONE)
        network.at(1.5, lambda: [configure(node, {}, **kinds) for node in network.nodes.values()])

    assert not has_two_holders(TWO_HALVES, prepare)


def test_half_needs_proof_while_the_nodes_have_different_tie_breakers():
    def prepare(network):
        kinds = dict.fromkeys(("tie_breaker", "configured_tie_breaker"), TieBreaker.HIGHEST)
        network.at(3.0, lambda: configure(network.nodes[2], {}, **kinds))

    assert not has_two_holders(ROLLING_RESTART, prepare)


def test_node_that_gets_a_term_while_it_synchronises_is_a_witness_of_none():
    simulation = Simulation(parse(ODD_TOTAL.partition("3 partition")[0]), trace=False)
    simulation.run()
    ledger = simulation.network.nodes[1].executive.services[Ledger.id]
    memory, ring = ledger.facts.memory, ledger.facts.ring
    assert memory.term != NO_TERM
    ring.stage = RingStage()
    ledger._on_message(1, codec.encode(ring.seq, BeginTerm(memory, memory.term)))
    assert ledger.facts.memory == Memory(memory.charters, has_had_state=True)


@pytest.mark.tier("all")
def test_rings_that_shrink_under_different_tie_breakers_do_not_both_act():
    assert not has_two_holders(FORK, lambda network: None)
