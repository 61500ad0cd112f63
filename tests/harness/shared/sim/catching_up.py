"""Plan fragments and probes for a node that catches up with the key-value store."""

from aisexec_ipc.state_keys import CATCHING_UP_KEY
from tests.harness.shared.sim.kv_plans import client

TIMEOUTS = "seed 1\ntimeouts seqno_unchanged_const=3\n"
THREE = TIMEOUTS + "nodes 1 2 3\nquorum provider=1\n0 start 1\n0 start 2\n0 start 3\n"
TWO = TIMEOUTS + "nodes 1 2\nquorum provider=1 two_node=1\n0 start 1\n0 start 2\n"
FILLED = client(1, 1, "put y 20000", "put z 20000")


def sample(simulation, when, look):
    """Return a list that gets the result of `look` at the given time."""
    found = []
    simulation.network.later(when, lambda: found.append(look()))
    return found


def state_of(simulation, nodeid, when):
    node = simulation.network.nodes[nodeid]
    return sample(simulation, when, lambda: (node.executive.ready, node.executive.map.text(CATCHING_UP_KEY)))
