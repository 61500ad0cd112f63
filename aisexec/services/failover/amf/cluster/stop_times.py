"""How long the services of a node may take to stop after its lease has expired.

The others use the longer of the node's announced time and their own estimate. They release a single service
after its own, shorter time only if the node has announced the digest of the times in their amf.conf. A node
whose times change announces no digest and keeps the longer time, until its guard has reported and no leftover
runs.

Stop times are not part of the ledger's charter, so that a node can start a new service while its peer is off.

When the lease expires, a unit that only systemd can end has its processes killed at once, or with
`RemainAfterExit=yes` or a container at the stop timeout.

In these cases, a service waits for the slowest service that may run on the lost node, and services ordered by
`after` add up their times:

* The service has a `mount` and a `cleanup` command, a program listed before a `mount`, or an agent without a
  `stop` line.
* It has a stop time, and another service runs `after` it.
* The lost node has been absent since the cluster started, had different stop timeouts, or still ran steps
  from an earlier `amf.conf`.
* The quorum device's vote was interrupted, or a member has no quorum provider.

A starting daemon reads the agents' default stop timeouts from their metadata. If `amf.conf` changes before
that has finished, the daemon cannot tell how long a lost node with the old file needs to stop. It then allows
60 s for each agent without a `stop` line, and starts no service until that time is over.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from aisexec.config.types.cluster import Component, Unit
from aisexec.config.types.stop_time import (
    Timeouts,
    agents_of,
    ordered_stop_time,
    systemd_units,
    unit_stop_time,
)
from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.unit_types import UnitTypes
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.runner.local_units import LocalUnits

UNITS_COMPARED_MAX: Final = 4096
"""The search for another node's checksum computes at most this many stop times of units."""


class StopTimes:
    """Estimates stop times from amf.conf and from the OCF agents and systemd units on this node.

    Calls `on_read` when all of them have been read. `announced` returns the `digest` that a node has sent.
    """

    def __init__(
        self,
        local: LocalUnits,
        status: NodeStatus,
        announced: Callable[[int], int],
        on_read: Callable[[], None],
    ) -> None:
        self._local = local
        self._host = local.host
        self._status = status
        self._announced = announced
        self._unit_types = UnitTypes(local, self._on_answer)
        self._on_read = on_read
        self.metadata: dict[str, str] = {}
        """The metadata of the agents in amf.conf, by the agent's path."""
        self._requests: dict[str, int] = {}
        self._awaited: set[str] = set()
        """The agents that have not answered yet, and for which amf.conf sets no `stop` timeout."""
        self.is_read = False
        """True once the metadata of all agents and systemd units in the current amf.conf is known."""
        self._of_nodes: dict[int, float] = {}
        """A cache for `of_node`."""
        self._matched: dict[int, tuple[int, Timeouts]] = {}
        """A cache for `_timeouts_on`: each node's announced checksum, and the result for it."""
        self._before_reload: dict[int, float] = {}
        """The stop times of the nodes that have missed a reload, and so still use an earlier amf.conf."""

    def on_reload(self) -> None:
        """Discard the cached stop times, except those of absent nodes, which still use the old amf.conf."""
        informed = self._status.table.present | {self._status.nodeid}
        self._before_reload |= {node: time for node, time in self._of_nodes.items() if node not in informed}
        self._of_nodes = {}
        self._matched = {}
        self.is_read = False

    def on_new_ring(self) -> None:
        """Forget the pre-reload stop times of the nodes that have rejoined with the current amf.conf."""
        for nodeid in self._before_reload.keys() & self._status.table.present:
            del self._before_reload[nodeid]
            self._of_nodes.pop(nodeid, None)

    def read(self) -> None:
        """Read the metadata of the agents, and the types of the systemd units.

        This includes the agents and systemd units on other nodes.
        """
        host = self._host
        for number in self._requests.values():
            host.dispatcher.cancel(number)
        self._requests = {}
        agents = [one for unit in self._status.table.cluster.units for one in agents_of(unit)]
        self._awaited = {one.instantiate[0] for one in agents if not one.times.terminate}
        for path, agent in {one.instantiate[0]: one for one in agents}.items():
            action = ocf.Action("meta-data", ocf.METADATA_TIMEOUT)
            variables = host.context.machine.agent_environment
            command = ocf.build_command(agent, "", action, variables, keeps=False)
            number = self._requests[path] = host.dispatcher.register(partial(self._on_metadata, path))
            host.programs.run(number, f"metadata={path}", command._replace(leased=False), action.timeout)
        self._unit_types.read(systemd_units(self._status.table.cluster.units))
        self._on_answer()

    def _on_answer(self) -> None:
        self._of_nodes = {}
        self._matched = {}
        self.is_read = not self._awaited and self._unit_types.is_read
        if self.is_read:
            self._on_read()

    def _on_metadata(self, path: str, result: Ran) -> None:
        del self._requests[path]
        self.metadata[path] = result.output
        if path in self._awaited:
            self._awaited.remove(path)
            self._on_answer()

    def _timeout(self, agent: Component) -> float:
        return ocf.with_agent_timeouts(agent, self.metadata.get(agent.instantiate[0], "")).times.terminate

    def _timeouts(self) -> Timeouts:
        return Timeouts(self._timeout, self._unit_types.without_processes)

    def _timeouts_on(self, nodeid: int) -> Timeouts:
        """Return the timeouts that agree with a node's announced checksum, or else this node's timeouts.

        The node may have systemd units that are not installed here. Only its checksum tells which of them
        have no processes. Without a match, all of its services wait for the slowest.
        """
        announced = 0 if nodeid == self._status.nodeid else self._announced(nodeid)
        if nodeid not in self._matched or self._matched[nodeid][0] != announced:
            units = self._units_on(nodeid)
            tries = UNITS_COMPARED_MAX // len(units) if announced and units else 0
            sets = islice(self._unit_types.alternatives(systemd_units(units)), tries)
            own = self._timeouts()
            candidates = (own._replace(without_processes=one) for one in sets)
            found = next((one for one in candidates if self._digest(units, one) == announced), own)
            self._matched[nodeid] = announced, found
        return self._matched[nodeid][1]

    def _units_on(self, nodeid: int) -> list[Unit]:
        return [unit for unit in self._status.table.cluster.units if unit.nodeid == nodeid]

    def of_node(self, nodeid: int) -> float:
        """Return the seconds that a node needs to stop all its services."""
        if nodeid not in self._of_nodes:
            self._of_nodes[nodeid] = max(self._configured(nodeid), self._before_reload.get(nodeid, 0.0))
        return self._of_nodes[nodeid]

    def _configured(self, nodeid: int) -> float:
        """Return a node's stop time according to the current amf.conf."""
        return ordered_stop_time(self._status.table.cluster, self._units_on(nodeid), self._timeouts())

    def of_own_node(self) -> float:
        """Return this node's stop time. Steps of an earlier amf.conf that still run stop in the new order."""
        here = self._status.nodeid
        local = self._local.neighbours.units.values()
        earlier = [replace(one.config, components=one.components) for one in local if one.runs_leftover]
        units = self._units_on(here) + earlier
        ordered = ordered_stop_time(self._status.table.cluster, units, self._timeouts())
        return max(ordered, self._configured(here))

    def digest(self, nodeid: int) -> int:
        """Return a non-zero checksum of the stop times (`of_unit`) of a node's units."""
        return self._digest(self._units_on(nodeid), self._timeouts_on(nodeid))

    def _digest(self, units: Sequence[Unit], timeouts: Timeouts) -> int:
        needed = self._status.table.ties.needed
        times = ((unit.name, unit_stop_time(unit, needed, timeouts)) for unit in units)
        listed = sorted((name, str(time)) for name, time in times if time != 0)
        return zlib.crc32(ascii(listed).encode()) or 1

    def of_unit(self, unit: Unit) -> float | None:
        """Return the seconds that a unit needs to stop, or None if only its node's total time is known."""
        return unit_stop_time(unit, self._status.table.ties.needed, self._timeouts_on(unit.nodeid))
