"""Writes plans with clients of the key-value store, and runs them with all checkers."""

from aisexec_ipc import kv
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.kv.recorded import observed

HEAD = """
seed 1
nodes 1 2 3
quorum provider=1
timeouts seqno_unchanged_const=3
0 start 1
0 start 2
"""
THREE = HEAD + "0 start 3\n"


def client(at, node, *verbs):
    """Return the steps of a new client, such as "put a 0"."""
    program = f"{node} {round(at * 100)}"
    steps = (f"kv.{verb} {program} {rest}" for verb, _, rest in (one.partition(" ") for one in verbs))
    return "".join(f"{at} {step}\n" for step in (f"use {program} kv", *steps))


def each(at, verb, nodes=(1, 2, 3)):
    return "".join(f"{at} {verb} {node}\n" for node in nodes)


def checked(simulation):
    """Run with all checkers, and return the calls."""
    result = simulation.run()
    simulation.network.end()
    assert not result.failed, result.crash or result.what
    for check in ALL:
        check(result.history)
    return observed(result.history).calls


def simulate(plan):
    return Simulation(parse(plan), trace=False)


def reads(calls, since):
    """Return the keys that each read of a whole range has shown, or its error."""
    found = (call for call in calls if isinstance(call.request, kv.Range) and call.began >= since)
    return [call.error or [entry.key for entry in call.result.entries] for call in found]


TWO = HEAD + "nodes 1 2\nquorum provider=1 two_node=1\n"
