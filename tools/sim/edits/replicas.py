"""Records which data each replica on a node's fake kernel works on, and when it is promoted."""

from __future__ import annotations

from collections.abc import Mapping

from aisexec_tools.sim.cluster.agents import FIXED, RUNS
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.edits.observations import Holding, Observations
from aisexec_tools.sim.guard.machine import service_of


class WatchedReplicas:
    """Like a real agent, the simulated one finds its data by a parameter, whichever service asks."""

    def __init__(self, node: Node, observations: Observations) -> None:
        self._node, self._observations = node, observations
        self._running: dict[str, Holding] = {}
        self._promoted: dict[str, Holding] = {}
        agents = node.guard.software.agents
        self._perform = agents.act
        agents.act = self._act  # type: ignore[method-assign]

    def _act(self, component: str, action: str, env: Mapping[str, str]) -> tuple[int, str]:
        status, output = self._perform(component, action, env)
        node, seen = self._node, self._observations
        holding = Holding(node.nodeid, f"data{env.get(FIXED)}", service_of(component), node.now)
        if status == RUNS and action == "start" and component not in self._running:
            seen.replicas.append(self._running.setdefault(component, holding))
        elif status == RUNS and action == "promote" and component not in self._promoted:
            seen.primaries.append(self._promoted.setdefault(component, holding))
        elif status == RUNS and action == "demote" and component in self._promoted:
            self._promoted.pop(component).until = node.now
        return status, output

    def on_stopped(self, component: str) -> None:
        """Note that the kernel no longer has a component."""
        for holdings in (self._running, self._promoted):
            if component in holdings:
                holdings.pop(component).until = self._node.now
