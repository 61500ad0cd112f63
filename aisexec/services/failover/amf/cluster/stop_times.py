"""How long the services of a node may take to stop after its lease has expired."""

from __future__ import annotations

import zlib
from collections.abc import Callable
from functools import partial

from aisexec.config.types.cluster import Component, Unit
from aisexec.config.types.stop_time import agents_of, node_stop_stages, unit_stop_time
from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.environment import Host


class StopTimes:
    """Estimates stop times from amf.conf and from the metadata of the OCF agents on this node.

    Calls `on_read` when all the metadata has been read.
    """

    def __init__(self, host: Host, status: NodeStatus, on_read: Callable[[], None]) -> None:
        self._host = host
        self._status = status
        self._on_read = on_read
        self._metadata: dict[str, str] = {}
        """The metadata of the agents for which amf.conf sets no `stop` timeout, by the agent's path."""
        self._requests: dict[str, int] = {}
        self.is_read = False
        """True once the metadata of all agents in the current amf.conf is known."""
        self._of_nodes: dict[int, float] = {}
        """A cache for `of_node`."""
        self._before_reload: dict[int, float] = {}
        """The stop times of the nodes that have missed a reload, and so still use an earlier amf.conf."""

    def on_reload(self) -> None:
        """Discard the cached stop times, except those of absent nodes, which still use the old amf.conf."""
        informed = self._status.table.present | {self._status.nodeid}
        self._before_reload |= {node: time for node, time in self._of_nodes.items() if node not in informed}
        self._of_nodes, self.is_read = {}, False

    def on_new_ring(self) -> None:
        """Forget the pre-reload stop times of the nodes that have rejoined with the current amf.conf."""
        for nodeid in self._before_reload.keys() & self._status.table.present:
            del self._before_reload[nodeid]
            self._of_nodes.pop(nodeid, None)

    def read(self) -> None:
        """Read the metadata of the agents that have no `stop` timeout in amf.conf.

        This includes the agents of units on other nodes.
        """
        host = self._host
        for number in self._requests.values():
            host.dispatcher.cancel(number)
        self._requests, self._of_nodes = {}, {}
        agents = (one for unit in self._status.table.cluster.units for one in agents_of(unit))
        for path, agent in {one.instantiate[0]: one for one in agents if not one.times.terminate}.items():
            action = ocf.Action("meta-data", ocf.METADATA_TIMEOUT)
            variables = host.context.machine.agent_environment
            command = ocf.build_command(agent, "", action, variables, keeps=False)
            number = self._requests[path] = host.dispatcher.register(partial(self._on_metadata, path))
            host.programs.run(number, f"metadata={path}", command._replace(leased=False), action.timeout)
        self._finish_if_read()

    def _finish_if_read(self) -> None:
        self.is_read = not self._requests
        if self.is_read:
            self._on_read()

    def _on_metadata(self, path: str, result: Ran) -> None:
        del self._requests[path]
        self._metadata[path], self._of_nodes = result.output, {}
        self._finish_if_read()

    def _timeout(self, agent: Component) -> float:
        return ocf.with_agent_timeouts(agent, self._metadata.get(agent.instantiate[0], "")).times.terminate

    def of_node(self, nodeid: int) -> float:
        """Return the seconds that a node needs to stop all its services.

        One agent might be unable to stop until another has stopped. The timeouts within a unit are therefore
        added up, and so are the timeouts of units that are ordered by `after`.
        """
        if nodeid not in self._of_nodes:
            self._of_nodes[nodeid] = max(sum(self.stages(nodeid)), self._before_reload.get(nodeid, 0.0))
        return self._of_nodes[nodeid]

    def stages(self, nodeid: int) -> tuple[float, float]:
        """Return the durations of a node's two stop stages: ordinary components, then storage and cleanup."""
        table = self._status.table
        return node_stop_stages(table.cluster, table.ties.needed, nodeid, self._timeout)

    def digest(self, nodeid: int) -> int:
        """Return a non-zero checksum of the stop times (`of_unit`) of a node's units."""
        units = (unit for unit in self._status.table.cluster.units if unit.nodeid == nodeid)
        times = sorted((unit.name, str(time)) for unit in units if (time := self.of_unit(unit)) != 0)
        return zlib.crc32(ascii(times).encode()) or 1

    def of_unit(self, unit: Unit) -> float | None:
        """Return the seconds that a unit needs to stop, or None if only its node's total time is known."""
        return unit_stop_time(unit, self._status.table.ties.needed)
