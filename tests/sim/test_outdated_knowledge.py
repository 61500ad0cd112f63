"""Old stop times, empty tables, inherited leases and dropped locks never lead to two holders."""

from __future__ import annotations

from dataclasses import replace
from inspect import isfunction

import pytest

from aisexec.icmap import u32
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.stop_times import StopTimes
from aisexec.services.failover.amf.runner.leftovers import Outlook
from aisexec.services.ledger import codec
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import Hello
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import cluster as workload
from tests.harness.shared.sim.amf_plans import PROGRAM, STARTED, THREE, define

ONE_HOLDER = [checker for checker in filter(isfunction, ALL) if "judge" in checker.__code__.co_names]

RELOADED = f"""{THREE}heal 32
{STARTED}2 use 1 10 amf
3 amf.slow 1 10 six 100
5 partition 1/2,3 27
"""

EMPTY_TABLE = f"""{THREE}heal 20
{STARTED}1 use 2 10 amf
2 unplug 1
2 unplug 2
2 unplug 3
3 start 1
3 start 2
5 partition 1/2,3 10
5.5 start 3
15 crash 2
15 crash 3
15.5 start 2
15.1 start 3
"""

GROWN_AND_CRASHED = f"""{THREE}heal 25
0 start 1
6 crash 1
6.1 start 1
6.1 start 2
6.1 start 3
6.16 crash 1
"""

GROWN = f"""{THREE}heal 20
0 start 1
0 partition 1/2,3 20
3 use 1 10 amf
5 amf.restart 1 10 upgrade
7 start 2
7 start 3
"""

DROPPED_LOCK = """
seed 1
nodes 1 2 3
quorum provider=1
heal 12
0 start 1
0 start 2
0 start 3
1 use 1 11 lck
1 lck.open 1 11 one
1 lck.lock 1 11 exclusive 5
3 partition 1/2,3 8
"""


def agent(stop):
    times = workload.Times(instantiate=0.0, terminate=stop)
    return replace(workload.REPLICA, name="agent", standby=False, promotes=False, times=times)


@pytest.fixture
def outcome(monkeypatch):
    """Return a function that runs a plan with edits of the nodes' files, and returns the violation."""
    construct = Simulation.__init__

    def perform(plan, first, later=()):
        def edited(simulation, *arguments, **more):
            construct(simulation, *arguments, **more)
            network = simulation.network
            first(network)
            for time, edit in later:
                network.at(time, lambda edit=edit: edit(network))

        monkeypatch.setattr(Simulation, "__init__", edited)
        result = run(parse(plan), checkers=ONE_HOLDER)
        assert not result.crash
        return result.what

    return perform


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("steps", "edited_at", "nodes"),
    [
        ("10.1 reload 2", 10, (2, 3)),
        ("4.999 reload 2", 4.9, (1, 2, 3)),
        ("10.1 reload 2\n11 crash 2\n11 crash 3\n11.2 start 2\n11.2 start 3", 10, (2, 3)),
    ],
    ids=["isolated", "race", "restarted"],
)
def test_shorter_stop_time_does_not_count_for_a_node_that_has_the_longer_one(
    outcome, steps, edited_at, nodes
):
    edits = [(edited_at, define(nodes, agent(2.0), 2))]
    assert not outcome(RELOADED + steps, define((1, 2, 3), agent(20.0), 1), edits)


@pytest.mark.tier("all")
def test_service_runs_twice_if_stop_times_are_not_compared(outcome, monkeypatch):
    monkeypatch.setattr(StopTimes, "digest", lambda self, nodeid: 1)
    edits = [(10, define((2, 3), agent(2.0), 2))]
    assert outcome(RELOADED + "10.1 reload 2", define((1, 2, 3), agent(20.0), 1), edits)


@pytest.mark.tier("all")
def test_table_that_never_had_quorum_waits_for_reports(outcome, monkeypatch):
    files = define((1, 2, 3), PROGRAM, 1)
    assert not outcome(EMPTY_TABLE, files)
    # The wait for reports of leftovers also prevents the second start, and would hide the planted fault.
    monkeypatch.setattr(Outlook, "wait_for", lambda self, use, group, is_exclusive: None)
    assert not outcome(EMPTY_TABLE, files)
    monkeypatch.setattr(Handshake, "start", lambda self, members: None)
    assert outcome(EMPTY_TABLE, files)


def test_only_node_is_awaited_when_it_restarts_with_more_nodes(outcome):
    """The two new nodes take themselves for a new cluster, so the old one must not keep its services."""
    saved = {}

    def alone(network):
        define((1, 2, 3), PROGRAM, 1)(network)
        node = network.nodes[1]
        options = saved["grown"] = node.options
        others = ("nodelist.node.1.", "nodelist.node.2.")
        keys = {key: value for key, value in options.keys.items() if not key.startswith(others)}
        node.options = replace(
            options,
            addresses={1: options.addresses[1]},
            quorum=replace(options.quorum, expected_votes=1),
            keys=keys | {"quorum.expected_votes": u32(1)},
        )
        define((1,), PROGRAM, 9, hosts=(1,))(network)

    def grow(network):
        network.nodes[1].options = saved["grown"]

    assert not outcome(GROWN, alone, [(4, grow)])
    assert not outcome(GROWN_AND_CRASHED, alone, [(4, grow)])


def test_hello_announces_a_client_for_one_second_after_it_has_lost_its_lock(outcome, monkeypatch):
    announced, on_message = [], Ledger._on_message

    def record(ledger, sender, data):
        _, message = codec.decode(data)
        if isinstance(message, Hello) and sender == ledger.context.nodeid == 1:
            announced.append(message.stopping_ms)
        on_message(ledger, sender, data)

    def form_ring(network):
        node = network.nodes[1]
        node.process.do(node.executive._force_gather)

    monkeypatch.setattr(Ledger, "_on_message", record)
    edits = [(2, lambda network: announced.clear()), *((at, form_ring) for at in (5.5, 6.5, 8.0))]
    assert not outcome(DROPPED_LOCK, lambda network: None, edits)
    assert [0 < stopping_ms <= 1000 for stopping_ms in announced[:4]] == [False, False, True, False]


LEFT_AFTER_CRASH = """
seed 1
nodes 1 2 3
quorum provider=1
heal 9
0 start 1
0 start 2
0 start 3
4 use 3 11 lck
4 lck.open 3 11 one
4 lck.hold 3 11 1000
6 crash 3
6.02 start 3
6.12 lose 2
6.14 start 2
6.2 use 2 12 lck
6.2 lck.open 2 12 one
6.2 lck.hold 2 12 1000
6.3 leave 3
"""


def test_clients_of_a_crashed_daemon_keep_their_second_when_the_node_leaves(outcome, monkeypatch):
    assert not outcome(LEFT_AFTER_CRASH, lambda network: None)
    monkeypatch.setattr(Ledger, "wait_for_clients", lambda *_: None)
    assert outcome(LEFT_AFTER_CRASH, lambda network: None)


LONGER_STOP_ELSEWHERE = f"""{THREE}heal 66
0 corosync 3
{STARTED}4 leave 2
7 reload 1
9 partition 1/2,3 31
12 start 2
14 reload 2
35 use 2 10 amf
36 amf.slow 2 10 six 100
40 partition 1,3/2 26
"""


@pytest.mark.tier("all")
def test_fresh_term_estimates_the_stop_time_of_an_absent_node_again(outcome):
    def prepare(network):
        define((1, 2), agent(2.0), 1, hosts=(1, 2))(network)
        network.at(6.5, lambda: define((1, 2), agent(20.0), 2, hosts=(1, 2))(network))

    assert not outcome(LONGER_STOP_ELSEWHERE, prepare)
