"""What tests/sim/test_outdated_knowledge.py shares with other tests."""

from __future__ import annotations

from dataclasses import replace

from aisexec_tools.sim.services.amf import cluster as workload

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
