"""Measures how many virtual seconds large rings take to form, to remove a dead node and to merge.

`python -m aisexec_tools.sim.cluster.large [NODES ...]` prints the times beside the bounds that follow from
the timeouts. A loss is detected after `token` and agreed after `consensus`; partitions discover each other
within `merge` (corosync.conf(5)).
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import NamedTuple

from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.cluster.settling import is_synchronised
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Step

EVENTS_MAX = 50_000_000
"""The event limit of one measurement."""

TOKEN, COEFFICIENT = 3.0, 0.125
"""corosync's token timeout, and the seconds added for each node beyond two."""


class Measured(NamedTuple):
    """The measured times, in virtual seconds. allowed() gives their bounds."""

    nodes: int
    form: float
    """The time from starting all nodes until they are in one synchronised ring."""
    lose: float
    """The time from a node's crash until the others have formed a ring."""
    merge: float
    """The time from the end of a partition until there is one ring again."""
    frames: int
    """The total number of frames sent."""


class Allowed(NamedTuple):
    """Upper bounds that follow from the timeouts if each change takes one ring formation."""

    form: float
    lose: float
    merge: float


def plan(nodes: int) -> Plan:
    """Return a plan with corosync's derived timeouts, and JOINs spread over 80 ms as corosync.conf(5)
    advises.
    """
    token = TOKEN + COEFFICIENT * (nodes - 2)
    retransmit = token / 4.2
    return Plan(
        seed=nodes,
        nodes=tuple(range(1, nodes + 1)),
        network=NetworkProfile(latency=0.0001, spread=0.0002),
        timeouts={
            "token": token,
            "token_retransmit": retransmit,
            "hold": retransmit * 0.8 - 0.01,
            "consensus": 1.2 * token,
            "send_join": 0.08,
        },
        keys={"amf.fence": ""},  # a fence would power off the node that restarts
        heal=1e9,
        steps=tuple(Step(0.01 * n / nodes, "start", (str(n),)) for n in range(1, nodes + 1)),
    )


def allowed(nodes: int) -> Allowed:
    """Return the bounds for a cluster size.

    A loss costs the token and consensus timeouts. Forming and merging cost one consensus timeout if a JOIN is
    late.
    """
    timeouts = plan(nodes).timeouts
    token, consensus = timeouts["token"], timeouts["consensus"]
    return Allowed(form=consensus + 2.0, lose=token + consensus + 2.0, merge=consensus + 2.0)


def measure(nodes: int) -> Measured:
    """Form a ring, crash and restart a node, partition the ring and merge it. Raises RuntimeError on timeout.
    """
    simulation = Simulation(plan(nodes), trace=False, events_max=EVENTS_MAX)
    network = simulation.network
    network.run(0.02, EVENTS_MAX)
    timeout = 20 * (simulation.settings.token + simulation.settings.consensus)

    def until(condition: Callable[[], bool], what: str) -> float:
        begin = network.now
        while not condition():
            if network.now > begin + timeout:
                raise RuntimeError(f"{nodes} nodes: {what}: not within {timeout:.0f} s")
            network.run(network.now + 0.05, EVENTS_MAX)
        return network.now - begin

    form = until(simulation.settled, "forming")
    lost = nodes // 2
    network.nodes[lost].end("crash")
    lose = until(simulation.settled, "losing one")
    network.nodes[lost].start()
    until(simulation.settled, "coming back")
    half = tuple(range(1, nodes // 2 + 1)), tuple(range(nodes // 2 + 1, nodes + 1))
    partition = Step(network.now, "partition", ("/".join(",".join(map(str, side)) for side in half), "1e6"))
    simulation.conductor.do(partition)

    def apart() -> bool:
        return all(is_synchronised(network.nodes[n], side) for side in half for n in side)

    until(apart, "splitting")
    simulation.conductor.heal()
    merge = until(simulation.settled, "merging")
    return Measured(nodes, form, lose, merge, network.frame_counts["sent"])


def main() -> None:
    sizes = [int(word) for word in sys.argv[1:]] or [32, 64]
    print("nodes   form (allowed)    lose one (allowed)   merge halves (allowed)   frames")
    for nodes in sizes:
        m, a = measure(nodes), allowed(nodes)
        print(
            f"{nodes:5} {m.form:6.2f} ({a.form:5.1f} s) {m.lose:11.2f} ({a.lose:5.1f} s)"
            f" {m.merge:11.2f} ({a.merge:5.1f} s) {m.frames:14}",
            flush=True,
        )


if __name__ == "__main__":
    main()
