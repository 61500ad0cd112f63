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
    """Estimates stop times from amf.conf and this node's agents. Calls `on_read` when it knows them all."""

    def __init__(self, host: Host, status: NodeStatus, on_read: Callable[[], None]) -> None:
        self._host = host
        self._status = status
        self._on_read = on_read
        self._metadata: dict[str, str] = {}
        """The metadata of the agents that have no `stop` line, by path."""
        self._requests: dict[str, int] = {}
        self.is_read = False
        """True once the metadata of all agents in the current amf.conf is known."""
        self._of_nodes: dict[int, float] = {}
        """A cache for `of_node`."""
        self._before_reload: dict[int, float] = {}
        """The times of the nodes that have missed a reload, and so still follow an earlier amf.conf."""

    def on_reload(self) -> None:
        """Forget the times of the previous amf.conf, for the nodes that have loaded the new one."""
        informed = self._status.table.present | {self._status.nodeid}
        self._before_reload |= {node: time for node, time in self._of_nodes.items() if node not in informed}
        self._of_nodes, self.is_read = {}, False

    def on_new_ring(self) -> None:
        """Forget the earlier times of the nodes that have returned with this node's amf.conf."""
        for nodeid in self._before_reload.keys() & self._status.table.present:
            del self._before_reload[nodeid]
            self._of_nodes.pop(nodeid, None)

    def read(self) -> None:
        """Read the metadata of the agents that have no `stop` line, whichever node they run on."""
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
        """Return the seconds in which everything stops on a node.

        One agent may succeed only after another has stopped. So the timeouts of a unit add up, and so do
        those of the units that `after` orders.
        """
        if nodeid not in self._of_nodes:
            self._of_nodes[nodeid] = max(sum(self.stages(nodeid)), self._before_reload.get(nodeid, 0.0))
        return self._of_nodes[nodeid]

    def stages(self, nodeid: int) -> tuple[float, float]:
        """Return the seconds for a node's ordinary stops, and for those that the guard runs last."""
        table = self._status.table
        return node_stop_stages(table.cluster, table.ties.needed, nodeid, self._timeout)

    def digest(self, nodeid: int) -> int:
        """Return a checksum, never zero, of what `of_unit` says about the units of a node."""
        units = (unit for unit in self._status.table.cluster.units if unit.nodeid == nodeid)
        times = sorted((unit.name, str(time)) for unit in units if (time := self.of_unit(unit)) != 0)
        return zlib.crc32(ascii(times).encode()) or 1

    def of_unit(self, unit: Unit) -> float | None:
        """Return the seconds in which a unit stops, or None if only its node's time is certain."""
        return unit_stop_time(unit, self._status.table.ties.needed)
