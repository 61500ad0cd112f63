"""`aisctl state go-on`: an operator gives up a node that durable state is waiting for."""

import pytest

from aisexec.icmap import text
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.msg.engine import Msg
from aisexec.services.durable.engine import Durable
from aisexec_ipc.state_keys import AWAITED_KEY, FORCE_RESUME_KEY
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse

TWO = """
seed 1
nodes 1 2
quorum provider=1 two_node=1
keys ckpt.durable=* msg.durable=*
heal 60
0 start 1
0 start 2
"""


def simulate(plan, go_on_times, probe, at=59.0):
    """Return the result of `probe` for each running node. Node 1 gets `go-on` at each of `go_on_times`."""
    simulation, found = Simulation(parse(TWO + plan), trace=False), []
    network = simulation.network

    def advance():
        keys = network.nodes[1].executive.map
        assert keys.text(AWAITED_KEY) == "2"
        keys.set(FORCE_RESUME_KEY, text("2"))
        network.nodes[1].carry_out()

    for time in go_on_times:
        network.later(time, advance)
    network.later(at, lambda: found.extend(probe(one.executive) for one in network.nodes.values() if one.up))
    assert not simulation.run().crash
    return found


def sections(executive):
    return [key for one in executive.services[Ckpt.id].registry.table for key in sorted(one.sections)]


def writes(at, node, section):
    program = f"{node} {100 + at}"
    steps = f"use {program} ckpt", f"ckpt.open {program} one end", f"ckpt.create {program} {section} 20 end"
    return "".join(f"{at} {step}\n" for step in steps)


def test_returning_node_does_not_override_the_forced_view():
    """The returning node has a higher ring number than the node that was forced to resume."""
    plan = writes(2, 1, "a") + "4 leave 1\n" + writes(6, 2, "b")
    plan += "".join(f"{at} pause 2 1.5\n" for at in range(8, 24, 2))
    plan += "25 crash 2\n26 start 1\n" + writes(32, 1, "c") + "40 start 2\n"
    assert simulate(plan, [30], sections) == [[b"a", b"c"]] * 2


def test_go_on_works_twice_for_the_same_node():
    plan = writes(2, 1, "a") + "4 crash 2\n12 start 2\n20 crash 2\n" + writes(32, 1, "b")
    assert simulate(plan, [10, 30], sections) == [[b"a", b"b"]]


def names(executive):
    return [*executive.services[Msg.id].table.names, *sections(executive)]


def test_go_on_keeps_checkpoints_and_queues_that_were_copied_only_into_memory():
    plan = writes(2, 1, "a") + "4 leave 1\n" + writes(6, 2, "b")
    plan += "6 use 2 11 msg\n6 msg.open 2 11 two 1000 900\n6 msg.send 2 11 two 1 20 0\n"
    plan += "8 stall 2 50\n9 start 1\n25 leave 2\n40 unplug 1\n41 start 1\n"

    def contents(executive):
        return names(executive), executive.services[Durable.id]._own_status().contents.messages

    assert simulate(plan, [35], contents) == [([b"two", b"a", b"b"], 1)]


@pytest.mark.parametrize(("at", "left"), [(45.0, [b"two", b"a"]), (55.0, [])])
def test_retention_is_paused_while_durable_state_is_unavailable(at, left):
    plan = "2 use 2 11 msg\n2 msg.open 2 11 two 1000 10\n"
    plan += "2 use 2 12 ckpt\n2 ckpt.open 2 12 one 10\n2 ckpt.create 2 12 a 20 end\n4 crash 2\n"
    assert simulate(plan, [40], names, at) == [left]


@pytest.mark.parametrize("partition", ["go", "wait"])
def test_paused_retention_is_transferred_to_a_joining_node(partition):
    plan = f"quorum provider=1\nnodes 1 2 3\nkeys ckpt.durable=* msg.durable=* msg.partition={partition}\n"
    plan += "0 start 3\n2 use 2 11 msg\n2 msg.open 2 11 two 1000 20\n2 msg.send 2 11 two 1 20 0\n"
    plan += "2 use 2 12 ckpt\n2 ckpt.open 2 12 one 20\n2 ckpt.create 2 12 a 20 end\n"
    plan += "3 leave 1\n5 leave 2\n50 start 1\n"
    assert simulate(plan, [], names) == [[b"two", b"a"]] * 2
