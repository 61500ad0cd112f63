"""What tests/sim/test_changed_roles.py shares with other tests."""

from __future__ import annotations

from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import one_active
from tests.harness.shared.sim.outdated_knowledge import PROGRAM, define


def play(plan, prepare):
    simulation = Simulation(parse(plan), trace=False)
    nodes = tuple(simulation.network.nodes)
    define(nodes, PROGRAM, 1, hosts=nodes)(simulation.network)
    prepare(simulation.network)
    result = simulation.run()
    simulation.network.end()
    assert not result.crash
    return result.history


def runs_twice(plan, prepare):
    try:
        one_active.check(play(plan, prepare))
    except Violation:
        return True
    return False


def expect_three_votes(network):
    node = network.nodes[1]

    def lower():
        node.executive.services[VoteQuorum.id].send_expected_votes(3)

    network.at(8, lambda: node.process.do(lower))


def without(keys, prefix):
    return {key: value for key, value in keys.items() if not key.startswith(prefix)}


def ledger_of(network, nodeid):
    return network.nodes[nodeid].executive.services[Ledger.id]
