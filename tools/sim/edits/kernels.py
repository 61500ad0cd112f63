"""Installs the resources on a node's fake kernel, disturbs their stops, and records when it has them."""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec.services.failover.amf.drivers.process import NO_OPERATION
from aisexec_tools.sim.cluster.agents import DOES_NOT_RUN, FAILED, FIXED, METADATA, RUNS, is_agent_action
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.edits.observations import Holding, Observations
from aisexec_tools.sim.edits.replicas import WatchedReplicas
from aisexec_tools.sim.edits.resources import AGENT, STEPS, kind_of, resource_of
from aisexec_tools.sim.guard.machine import Thing, service_of
from aisexec_tools.sim.guard.mounts import FileSystem
from aisexec_tools.sim.guard.processes import Process, Program

_METADATA: Final = METADATA.replace('interval="500ms"', 'interval="5s"') + '<parameter name="config"/>'

_RESOURCES: Final = {
    spelling: resource_of(step) for step, spelling in STEPS.items() if kind_of(step) != "data"
}
"""The resources by the names that the fake kernel gives them."""


class WatchedKernel:
    def __init__(self, node: Node, observations: Observations) -> None:
        self._node, self._observations = node, observations
        self._kernel = kernel = node.guard.kernel
        self._held: dict[Thing, Holding] = {}
        self._replicas = WatchedReplicas(node, observations)
        self._stop_times: dict[str, float] = {}
        self.failing: set[str] = set()
        """The resources whose stops fail."""
        self._record_change, kernel.on_change = kernel.on_change, self._on_change
        self._record_idle, node.guard.driver.on_idle = node.guard.driver.on_idle, self._on_idle
        self._find_other, kernel.find_program = kernel.find_program, self._find_program
        for step, spelling in STEPS.items():
            if kind_of(step) == "disk":
                kernel.mounts.add_alias(spelling, STEPS[resource_of(step)])

    def _on_change(self, thing: Thing, by_itself: bool) -> None:
        self._record_change(thing, by_itself)
        self._note_expired_lease()
        node = self._node
        if thing.name in node.guard.software.agents.started:
            if not self._kernel.holds(thing):
                self._replicas.on_stopped(thing.name)
        elif not self._kernel.holds(thing):
            if thing in self._held:
                self._held.pop(thing).until = node.now
        elif thing not in self._held:
            name = thing.argv[0] if isinstance(thing, Process) and thing.argv else thing.name
            holding = Holding(node.nodeid, _RESOURCES[name], service_of(thing.component), node.now)
            self._held[thing] = holding
            self._observations.holdings.append(holding)
            self._apply_faults(thing, holding)

    def _on_idle(self) -> None:
        self._record_idle()
        self._note_expired_lease()

    def _note_expired_lease(self) -> None:
        node = self._node
        for holding in self._observations.holdings if node.guard.components.is_stopping_all else ():
            if holding.nodeid == node.nodeid and (holding.until == inf or holding.is_stopped_by_hand):
                holding.abandoned_at = min(holding.abandoned_at, node.now)

    # The resource agent. Like a real one, it finds its resource by a parameter, whichever service asks.

    def _find_program(self, process: Process) -> Program | None:
        if tuple(process.argv) == NO_OPERATION:
            return Process.exit
        is_agent = is_agent_action(process.argv) and process.argv[-2].endswith(AGENT)
        return self._agent if is_agent else self._find_other(process)

    def _agent(self, process: Process) -> None:
        kernel, name = self._kernel, f"port={process.env.get(FIXED)}"

        def stop() -> None:
            if _RESOURCES[name] not in self.failing:
                kernel.stop_workload(name)
            process.exit(FAILED if name in kernel.workloads else RUNS)

        match process.argv[-1]:
            case "meta-data":
                process.exit(RUNS, _METADATA)
            case "monitor":
                process.exit(RUNS if name in kernel.workloads else DOES_NOT_RUN)
            case "start":
                kernel.start_workload(name, process.component)
                process.exit()
            case "stop" if name in kernel.workloads:
                process.after(self._stop_times.get(_RESOURCES[name], 0.0), stop)
            case _:
                process.exit()

    # Faults.

    def set_stop_time(self, resource: str, seconds: float) -> None:
        """Let the stops of a unit, an agent's resource or a program take some time."""
        self._stop_times[resource] = seconds
        self._apply_all_faults()

    def set_failing(self, resource: str, *, is_failing: bool) -> None:
        """Let the stops of a disk, a unit or an agent's resource fail, or work again."""
        (self.failing.add if is_failing else self.failing.discard)(resource)
        if kind_of(resource) == "unit":
            self._kernel.systemd.unit(STEPS[resource]).can_stop = not is_failing
        self._apply_all_faults()

    def _apply_all_faults(self) -> None:
        for thing, holding in list(self._held.items()):
            self._apply_faults(thing, holding)

    def _apply_faults(self, thing: Thing, holding: Holding) -> None:
        is_failing = holding.resource in self.failing
        holding.failed_at = min(holding.failed_at, self._node.now if is_failing else inf)
        if isinstance(thing, Process):
            thing.stop_time = self._stop_times.get(holding.resource, 0.0)
        elif isinstance(thing, FileSystem):
            self._kernel.mounts.pin(thing, is_pinned=is_failing)

    def stop_by_hand(self, service: str) -> None:
        """Stop a service's units and agents' resources, as its owner may during maintenance."""
        for thing, holding in list(self._held.items()):
            kind = kind_of(holding.resource)
            if holding.service == service and kind in ("unit", "vm") and holding.resource not in self.failing:
                holding.is_stopped_by_hand = True
                if kind == "unit":
                    self._kernel.systemd.stop(thing.name)
                else:
                    self._kernel.stop_workload(thing.name, by_itself=True)
