"""What the simulated servers of MariaDB and Redis share: their rows, a writer, and the faults of a replica.

A test sets a fault by assigning to an attribute of a node's server. Faults outlast restarts and reboots.
The rows are on disk. All servers of a service store them in the same order, so a replica that has not
diverged has a prefix of its primary's rows.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from enum import Enum, auto
from math import inf
from typing import Final, NamedTuple, Protocol, Self

from aisexec_tools.sim.cluster import attribute_commands
from aisexec_tools.sim.cluster.data_witness import Witness
from aisexec_tools.sim.guard.machine import Thing
from aisexec_tools.sim.guard.processes import Process

TICK: Final = 0.1
"""The seconds between two steps of a running server's own work."""

RATE: Final = "OCF_RESKEY_rate"
"""The variable of the agents' parameter that sets a new server's `write_rate`."""

LINK_TIMEOUT: Final = 60.0
"""The seconds after which both databases give up a silent connection, with their default settings."""


class Node(attribute_commands.Node, Protocol):
    powered: bool
    paused: bool

    @property
    def peers(self) -> Mapping[int, Node]: ...
    @property
    def databases(self) -> dict[tuple[str, str], Database]: ...


class Row(NamedTuple):
    """A transaction, with the node that has committed it. `number` counts the rows of its domain."""

    nodeid: int
    at: float
    number: int = 1
    domain: int = 0

    @property
    def gtid(self) -> str:
        return f"{self.domain}-{self.nodeid}-{self.number}"


FIRST_ROW: Final = Row(1, 0.0)
"""The transaction that has set up all servers, unless they are empty."""


class Link(Enum):
    """What happens to the packets between a replica and the port of any other server."""

    UP = auto()
    REFUSED = auto()
    """The replica notices at once that it has no connection."""
    SILENT = auto()
    """The packets are dropped, so the replica reports its connection as working until LINK_TIMEOUT."""


class Connection(NamedTuple):
    source: Database
    starts: int
    boot: int


class Rate:
    """Turns a number of rows per second into whole rows."""

    def __init__(self) -> None:
        self._credit = 0.0

    def take(self, per_second: float, seconds: float, most: int) -> int:
        if per_second == inf:
            return most
        self._credit += per_second * seconds
        whole = int(self._credit + 1e-9)
        self._credit -= whole
        return min(whole, most)


def is_prefix(rows: Sequence[Row], longer: Sequence[Row]) -> bool:
    """Compare rows as MariaDB does, which cannot tell two transactions with the same GTID apart."""
    return not rows or (len(rows) <= len(longer) and longer[len(rows) - 1].gtid == rows[-1].gtid)


class Database(ABC):
    """One node's server."""

    agent: str
    retry_time: float
    """The seconds between two attempts to connect."""
    stale_time: float
    """The manual's limit for staleness."""

    def __init__(self, node: Node, port: str, *, is_empty: bool = False) -> None:
        self.node, self.port = node, port
        self.rows: list[Row] = [] if is_empty else [FIRST_ROW]
        """The rows that the server has applied."""
        self.acknowledged: list[Row] = []
        """The rows whose commit this server has confirmed to a client."""
        self.component = ""
        """The component that has started the server last."""
        self.source = ""
        """The name of the node from which the server is set to replicate."""
        self.is_writable = False
        self.starts = 0
        self.started_at = 0.0
        self.queries = 0
        """The number of queries for its position that the server has got."""

        self.write_rate = 0.0
        """The rows per second that a client commits while the server is writable."""
        self.link = Link.UP
        self.receive_rate = inf
        """The rows per second that the link to the primary carries."""
        self.query_time = 0.0
        """The seconds that a query for the position takes. With infinity it hangs until this changes."""
        self.query_error = ""
        """The message with which a query for the position fails."""
        self.waiting_action: Process | None = None
        """The agent's last action that had to wait for the link to the primary."""

        self.witness = Witness(self)
        self._connection: Connection | None = None
        self._heard_at = self._retry_at = 0.0
        self._workload: Thing | None = None
        self._writes, self._transfers = Rate(), Rate()

    @property
    def name(self) -> str:
        return f"node{self.node.nodeid}"

    @property
    def runs(self) -> bool:
        return self.component in self.node.guard.kernel.workloads

    @property
    def is_primary(self) -> bool:
        return self.runs and self.is_writable

    @property
    def received(self) -> list[Row]:
        """The rows that the server has, whether it has applied them or not."""
        return self.rows

    @property
    def is_connected(self) -> bool:
        return self.runs and bool(self.source) and self._connection is not None

    @property
    def answers_at_once(self) -> bool:
        return not (self.query_time or self.query_error)

    @property
    def is_slow(self) -> bool:
        """True while the server takes its time, which can delay a failover."""
        return self.query_time > 0

    def has_applied(self, rows: Sequence[Row]) -> bool:
        return not rows or self.rows[len(rows) - 1 : len(rows)] == [rows[-1]]

    def servers(self) -> dict[str, Self]:
        """Return the servers of the same service, by the names of their nodes."""
        found = (node.databases.get((self.agent, self.port)) for node in self.node.peers.values())
        return {server.name: server for server in found if isinstance(server, type(self))}

    @property
    def silent_for(self) -> float:
        """The seconds since a packet has last passed between this replica and its source."""
        return self.node.now - self._heard_at

    def replicas(self) -> list[Self]:
        """Return the servers that have a connection to this one."""
        return [one for one in self.servers().values() if one.is_connected and one.source == self.name]

    # The server's process.

    def start(self, component: str) -> bool:
        """Note that an agent has started the server. Return False if it was running already."""
        self.component = component
        workload = self.node.guard.kernel.workloads.get(component)
        if workload is self._workload:
            return False
        self._workload = workload
        self._begin()
        return True

    def _begin(self) -> None:
        self.starts += 1
        self.started_at, self.is_writable, self._connection = self.node.now, False, None
        self.witness.on_started()
        starts = self.starts

        def tick() -> None:
            if self.runs and self.starts == starts:
                self._work(TICK)
                self.witness.on_tick()
                self.node.guard.kernel.later(TICK, tick)

        self.node.guard.kernel.later(TICK, tick)

    def _work(self, seconds: float) -> None:
        self.catch_up(seconds)
        if self.is_writable and (count := self._writes.take(self.write_rate, seconds, 10**6)):
            self._write_as_client(count)

    # Writing.

    @abstractmethod
    def write(self, count: int = 1) -> None:
        """Commit rows on the primary."""

    def _write_as_client(self, count: int) -> None:
        self.write(count)

    def _append(self, count: int, domain: int = 0) -> list[Row]:
        last = next((row.number for row in reversed(self.rows) if row.domain == domain), 0)
        rows = [Row(self.node.nodeid, self.node.now, last + 1 + place, domain) for place in range(count)]
        self.rows += rows
        return rows

    def _acknowledge(self, row: Row) -> None:
        self.acknowledged.append(row)
        self.witness.on_acknowledged(row)

    def promote(self) -> None:
        self.is_writable, self._connection = True, None
        self.witness.on_promoted()

    # Replication.

    def follow(self, source: str) -> None:
        """Let the server replicate from another node, or from none."""
        self.source, self._connection, self._retry_at = source, None, 0.0
        self.catch_up()

    @abstractmethod
    def catch_up(self, seconds: float = 0.0) -> None:
        """Do the work of a replica. Its rates allow as much as they do in `seconds`."""

    @abstractmethod
    def _connect(self, source: Self) -> bool:
        """Begin to replicate from a server that answers. Return False if that refuses."""

    def _working_source(self) -> Self | None:
        """Keep the connection up to date, and return the server from which rows can arrive now."""
        now, source = self.node.now, self.servers().get(self.source)
        is_reachable = source is not None and self.link is Link.UP and self._can_reach(source.node)
        if (connection := self._connection) is not None:
            # Only a machine that has not rebooted tells its peer that a connection has ended.
            is_open = is_reachable and connection.boot == connection.source.node.guard.kernel.boot
            if is_open and source and source.runs and connection[:2] == (source, source.starts):
                self._heard_at = now
                return source
            if not is_open and self.link is not Link.REFUSED and now < self._heard_at + LINK_TIMEOUT:
                return None
            self._connection, self._retry_at = None, now
        if now < self._retry_at:
            return None
        self._retry_at = now + self.retry_time
        if source is None or not (is_reachable and source.runs and self._connect(source)):
            return None
        self._connection = Connection(source, source.starts, source.node.guard.kernel.boot)
        self._heard_at = now
        return source

    def _can_reach(self, other: Node) -> bool:
        is_paused = any(node.guard.kernel.is_paused for node in (self.node, other))
        return other.powered and not is_paused and not self.node.world.is_cut(self.node.nodeid, other.nodeid)
