"""A ring that splits while a command is in flight starts no service twice, whichever table wins later."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.icmap import u8, u32
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import cluster as workload
from aisexec_tools.sim.services.amf import one_active
from aisexec_tools.sim.services.lck import exclusion

COMMAND = """
seed 1
nodes 1 2 3
quorum provider=1
heal 10
0 start 1
0 start 2
0 start 3
1 use 3 10 amf
1.5 amf.order 3 10 lock six
3 amf.order 3 10 unlock six
{at:.4f} partition 1/2,3 7
"""

MEETING = """
seed 1
nodes 1 2 3 4
quorum provider=1
heal 22
0 start 1
0 start 2
0 start 3
0 start 4
1 use 1 10 amf
1 use 4 11 amf
1.5 amf.order 1 10 lock six
5 amf.order 1 10 unlock six
{at:.4f} partition 1,2,3/4 17
{at:.4f} partition 1,2/3 4
{at:.4f} partition 1/2 2.5
6 amf.slow 4 11 six 100
9 crash 1
12 start 1
"""

OWN_SERVICE = """
seed 1
nodes 1 2 3
quorum provider=1
heal 12
0 start 1
0 start 2
0 start 3
1 use 3 10 amf
5 amf.order 3 10 lock node1
{at:.4f} partition 1/2,3 7
"""

NO_EPOCH = """
seed 1
nodes 1 2 3 4
quorum provider=1
heal 24
0 start 1
0 start 2
0 start 3
0 start 4
1 use 1 10 amf
1 use 3 11 amf
3 partition 1,2,3/4 10.2
6 amf.order 1 10 si_swap six
7 amf.slow 3 11 six 100
8.5 crash 1
8.5 crash 2
8.5 crash 3
8.6 start 1
8.6 start 2
8.6 start 3
12 partition 1,2,4/3 12
"""

TWO_CHOICES = """
seed 1
nodes 1 2 3 4
network latency=0.002
quorum provider=1
heal 18
0 start 1
0 start 2
0 start 3
0 start 4
1 use 1 10 amf
1 use 1 11 amf
1 use 4 13 amf
1 use 3 12 amf
2.5 amf.restart 3 12 upgrade
4 use 3 14 amf
5 amf.order 1 10 lock node2
5.012 amf.order 1 11 lock node4
5.0295 partition 3/1,2,4 13
5.0295 partition 1/2 2.6
5.0295 partition 1,2/4 3.4
6 amf.slow 3 14 six 100
"""

JOINING = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 9
0 start 1
4 use 1 10 amf
6 start 2
{at:.4f} amf.order 1 10 lock node2
"""

PAIR = """
seed 1
nodes 1 2 3
quorum provider=1
heal 26
0 start 1
0 start 2
5.6 partition 1/2 2.5
10.5 reload 1
15 partition 1/2 11
"""

LOCK_ON_BOTH = """
9 use 1 11 lck
9 lck.open 1 11 one
9 lck.hold 1 11 4
19 use 1 12 lck
19 lck.open 1 12 one
19 lck.hold 1 12 5
19 use 2 13 lck
19 lck.open 2 13 one
19 lck.hold 2 13 5
"""

START_ON_BOTH = """
1 use 1 10 amf
1 use 2 11 amf
13 amf.order 1 10 lock six
19 amf.order 1 10 unlock six
19 amf.order 2 11 unlock six
"""


def prepare(monkeypatch, servers, change=None, stop_time=0.0):
    """Give the next runs one service that prefers `servers` in order, and `change` their files after 10 s."""
    listed = tuple(workload.Node(f"node{nodeid}", nodeid) for nodeid in servers)
    part = workload.Component("program", workload.Kind.PROGRAM, instantiate=("/bin/program",))
    if stop_time:
        times = workload.Times(instantiate=0.0, terminate=stop_time)
        part = replace(workload.REPLICA, name="agent", standby=False, promotes=False, times=times)
    amf = workload.with_service(workload.Cluster(digest=1, startup=1.0, nodes=listed), "six", listed, (part,))
    create = Simulation.__init__

    def create_with_service(self, *arguments, **options):
        create(self, *arguments, **options)
        for node in self.network.nodes.values():
            node.options = replace(node.options, amf=amf)
            if change and node.nodeid in servers:
                self.network.at(10.0, lambda node=node: setattr(node, "options", change(node.options)))

    monkeypatch.setattr(Simulation, "__init__", create_with_service)


def without_node_3(options):
    keys = {key: value for key, value in options.keys.items() if not key.startswith("nodelist.node.2.")}
    return replace(
        options,
        addresses={nodeid: options.addresses[nodeid] for nodeid in (1, 2)},
        quorum=replace(options.quorum, expected_votes=2, two_node=True),
        keys=keys | {"quorum.expected_votes": u32(2), "quorum.two_node": u8(1)},
    )


def failure(plan):
    result = run(parse(plan), checkers=[one_active.check, exclusion.check])
    return result.what + result.crash if result.failed else ""


def assert_pass(plans):
    assert not any(map(failure, plans))


def around(plan, at):
    """Return the plan with its split at times around `at`."""
    return (plan.format(at=at + step * 0.0006) for step in range(-2, 3))


@pytest.mark.tier("all")
def test_command_that_only_one_side_applies_starts_no_service_twice(monkeypatch):
    prepare(monkeypatch, (1, 2, 3))
    assert_pass(around(COMMAND, 3.0026))


@pytest.mark.tier("all")
def test_table_that_travels_through_a_ring_without_quorum_starts_no_service_twice(monkeypatch):
    prepare(monkeypatch, (4, 3, 2), stop_time=12.0)
    assert_pass(around(MEETING, 5.0028))


@pytest.mark.tier("all")
def test_outdated_table_that_wins_a_merge_starts_no_service_twice(monkeypatch):
    prepare(monkeypatch, (1, 3), stop_time=12.0)
    assert not failure(NO_EPOCH)


@pytest.mark.tier("all")
def test_sides_of_a_split_that_would_choose_different_units_start_one(monkeypatch):
    prepare(monkeypatch, (2, 4, 3, 1), stop_time=8.0)
    assert not failure(TWO_CHOICES)


@pytest.mark.tier("all")
def test_majority_keeps_its_own_service_although_a_command_was_in_flight(monkeypatch):
    prepare(monkeypatch, (2, 1))
    for plan in around(OWN_SERVICE, 5.0018):
        records = run(parse(plan), checkers=[]).history.records
        events = [(one.event, one.incarnation[0]) for one in records if isinstance(one, Notified)]
        assert [one for one in events if one[0] in ("runs", "ended")] == [("runs", 2)]


@pytest.mark.tier("all")
def test_members_agree_on_a_command_that_precedes_the_term(monkeypatch):
    prepare(monkeypatch, (2, 1))
    assert_pass(around(JOINING, 6.02))


@pytest.mark.parametrize("steps", [LOCK_ON_BOTH, START_ON_BOTH], ids=["lock", "service"])
def test_halves_of_a_pair_do_not_inherit_what_the_pair_has_owned(monkeypatch, steps):
    """The pair has the claim OWN, because it waits for the node that was removed."""
    prepare(monkeypatch, (1, 2), without_node_3)
    assert not failure(PAIR + steps)
