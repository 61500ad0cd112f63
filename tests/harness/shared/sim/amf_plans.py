"""Runs plans in which the nodes' amf.conf or votes change, and detects a service that runs twice."""

from __future__ import annotations

from dataclasses import replace

from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import cluster as workload
from aisexec_tools.sim.services.amf import one_active

THREE = "seed 1\nnodes 1 2 3\nquorum provider=1\n"
STARTED = "0 start 1\n0 start 2\n0 start 3\n"
PROGRAM = workload.Component("program", workload.Kind.PROGRAM, instantiate=("/bin/program",))


def define(nodes, step, digest, hosts=(1, 2, 3)):
    """Return an edit that gives these nodes an amf.conf with one service."""
    listed = tuple(workload.Node(f"node{nodeid}", nodeid) for nodeid in hosts)
    empty = workload.Cluster(digest=digest, startup=1.0, nodes=listed)
    cluster = workload.with_service(empty, "six", listed, (step,))

    def edit(network):
        for nodeid in nodes:
            network.nodes[nodeid].options = replace(network.nodes[nodeid].options, amf=cluster)

    return edit


def play(plan, prepare):
    simulation = Simulation(parse(plan), trace=False)
    nodes = tuple(simulation.network.nodes)
    define(nodes, PROGRAM, 1, hosts=nodes)(simulation.network)
    prepare(simulation.network)
    result = simulation.run()
    simulation.network.end()
    assert not result.crash
    return result.history


def nodes_that_ran(plan, prepare):
    """Return the node of each start of the service, in order. Raise Violation if it ever runs twice."""
    history = play(plan, prepare)
    one_active.check(history)
    events = (record for record in history.records if isinstance(record, Notified) and not record.pid)
    return [record.incarnation[0] for record in events if record.event == "runs"]


def expect_three_votes(network):
    node = network.nodes[1]

    def lower():
        node.executive.services[VoteQuorum.id].send_expected_votes(3)

    network.at(8, lambda: node.process.do(lower))


def without(keys, prefix):
    return {key: value for key, value in keys.items() if not key.startswith(prefix)}
