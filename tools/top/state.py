"""What aisexec-top shows: read from the executive's maps and its quorum services."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import Final, Generic, TypeVar

from aisexec_ipc.state_keys import AWAITED_KEY, DISK_KEY
from libais import cmap, quorum, votequorum
from libais.errors import CsException, LibraryError, NotExistError, NotSupportedError

from ..corosync.connections import Connections
from .services import NOTHING, Services, Waiting

T = TypeVar("T")

NO_RING: Final = quorum.RingId(0, 0)
CLIENTS_MAX: Final = 1000
"""Connections looked at in one reading; the rest is only counted."""
LINKS_MAX: Final = 8
"""Between two nodes."""
READING_SHARE: Final = 0.1
"""Of the time: what takes long to read in a large cluster is read less often, so watching costs little."""
NODES_PERIOD: Final = 5.0
"""Seconds until nodes are read again although nobody came or went."""
STEP: Final = 0.1
"""Seconds that one reading spends on a list that may be long; the next one goes on with it."""
SERVICES: Final = {
    "0": "cmap", "1": "cfg", "2": "cpg", "3": "quorum", "5": "votequorum",
    "17": "evs", "18": "clm", "19": "ckpt", "20": "evt", "21": "lck", "22": "msg", "23": "amf",
}  # fmt: skip
"""By the number in the keys of their connections."""
COUNTERS: Final = (
    "orf_token_rx",
    "mtt_rx_token",
    "avg_token_workload",
    "avg_backlog_calc",
    "mcast_tx",
    "mcast_rx",
    "mcast_retx",
    "rx_msg_dropped",
    "gather_entered",
    "operational_token_lost",
    "gather_token_lost",
    "commit_token_lost",
    "recovery_token_lost",
    "consensus_timeouts",
    "time_since_token_last_received",
    "firewall_enabled_or_nic_failure",
)
"""Keys of stats.srp that are read."""


@dataclass(frozen=True)
class Node:
    """A node that is or was in the ring, or is configured.

    status: "joined", "left", or "never seen".  addresses: one a link.  joins: how often it came.
    """

    nodeid: int
    name: str
    status: str
    addresses: tuple[str, ...] = ()
    joins: int = 0
    votes: int | None = None
    local: bool = False

    @property
    def label(self) -> str:
        """Its name, or its id where it has none."""
        return self.name or f"node {self.nodeid}"


@dataclass(frozen=True)
class Link:
    """One to another node, where the transport is knet.  down: how often it failed."""

    nodeid: int
    number: int
    address: str
    connected: bool = False
    latency: float = 0.0
    """Milliseconds, the average."""
    mtu: int = 0
    down: int = 0
    pings: int = 0
    pongs: int = 0


@dataclass(frozen=True)
class Client:
    """A connection of a program."""

    service: str
    pid: int
    program: str
    requests: int = 0
    events: int = 0
    queued: int = 0
    refused: int = 0
    """Requests that had to be sent again, because the executive was busy."""


@dataclass(frozen=True)
class Reading:
    """One look at the executive.  moment: seconds of a clock that is never set; clock: of the day."""

    moment: float
    clock: float
    nodes: tuple[Node, ...] = ()
    quorate: bool = False
    provider: str = ""
    ring_id: quorum.RingId = NO_RING
    votes: votequorum.Info | None = None
    cluster: str = ""
    transport: str = ""
    counters: Mapping[str, int] = field(default_factory=dict)
    links: tuple[Link, ...] = ()
    clients: tuple[Client, ...] = ()
    clients_moment: float = 0.0
    """When they were read, by the same clock as `moment`."""
    connections: int = 0
    closed_connections: int = 0
    send_queue_free: int = 0
    change: str = ""
    """The latest membership change as the log tells it, where the executive says it here, too."""
    version: str = ""
    """Of the executive; empty where that is corosync."""
    waiting: Waiting = NOTHING
    awaited: str = ""
    """Nodes that may have newer durable state, as `in_words` takes them."""
    disk_error: str = ""
    """Why durable changes do not get to the disk of this node."""

    @property
    def members(self) -> tuple[Node, ...]:
        """The nodes of the ring."""
        return tuple(node for node in self.nodes if node.status == "joined")

    def label(self, nodeid: int) -> str:
        """Of a node."""
        return next((node.label for node in self.nodes if node.nodeid == nodeid), f"node {nodeid}")


class Paced(Generic[T]):
    """Something that is read again when it has changed, or when reading it does not take too much time."""

    def __init__(self, read: Callable[[], T], period: float = 0.0) -> None:
        """period: seconds between two readings at least."""
        self._read = read
        self._period = period
        self._value: T | None = None
        self._due = 0.0
        self.moment = 0.0
        """When it was read."""

    def get(self, *, changed: bool = False) -> T:
        """The value, perhaps a little old."""
        now = time.monotonic()
        if self._value is None or changed or now >= self._due:
            self._value = self._read()
            self.moment = time.monotonic()
            self._due = now + max(self._period, (self.moment - now) / READING_SHARE)
        return self._value


class Stepped(Generic[T]):
    """A list that may be long.  The first time it is read to its end, later a part of it in each reading."""

    def __init__(self, walk: Callable[[], Generator[T]]) -> None:
        self._walk = walk
        self._walking: Generator[T] | None = None
        self._found: list[T] = []
        self._value: tuple[T, ...] | None = None
        self._spent = 0.0
        self._due = 0.0
        self.moment = 0.0
        """When its end was read."""

    def get(self) -> tuple[T, ...]:
        """The whole list, perhaps a little old."""
        begin = time.monotonic()
        if self._value is not None and begin < self._due:
            return self._value
        if self._walking is None:
            self._walking, self._found, self._spent = self._walk(), [], 0.0
        for item in self._walking:
            self._found.append(item)
            if self._value is not None and time.monotonic() - begin > STEP:
                self._spent += time.monotonic() - begin
                return self._value
        self.moment = time.monotonic()
        self._due = self.moment + (self._spent + self.moment - begin) / READING_SHARE
        self._value, self._walking = tuple(self._found), None
        return self._value

    def stop(self) -> None:
        """Give up where it is."""
        if self._walking is not None:
            with suppress(CsException):
                self._walking.close()


class Reader(Connections):
    """Connections to an executive, and readings from it; a context manager.

    Raises CsException when there is no executive, and whenever it goes.
    """

    def __init__(self) -> None:
        with ExitStack() as stack:
            self.map = stack.enter_context(cmap.Handle())
            self.statistics = stack.enter_context(cmap.Handle(cmap.Map.STATS))
            self.quorum = stack.enter_context(quorum.Handle(model=quorum.QuorumModel.V1))
            self.votequorum = self._open_votequorum(stack)
            self.quorum.trackstart()
            self._stack = stack.pop_all()
        self._ring_id = NO_RING
        self._quorate = False
        self._changed = True
        self._nodes = Paced(self._read_nodes, NODES_PERIOD)
        self._addresses: dict[tuple[int, int], str] = {}
        """Of the other nodes that are configured, by node and link."""
        self._links = Paced(self._read_links)
        self._clients = Stepped(self._each_client)
        self._stack.callback(self._clients.stop)
        services = Services(self._stack, lambda key: _number(self.statistics, key))
        self._waiting = Paced(services.read)

    def _open_votequorum(self, stack: ExitStack) -> votequorum.Handle | None:
        if self.quorum.quorum_type == quorum.QuorumType.FREE:
            return None
        try:
            return stack.enter_context(votequorum.Handle())
        except (LibraryError, NotSupportedError):
            return None

    def news(self, timeout: float) -> Iterator[quorum.Event]:
        """Changes of membership and quorum; ends when none came for `timeout` seconds."""
        for event in self.quorum.events(timeout):
            self._changed = True
            self._ring_id = event.ring_id
            if isinstance(event, quorum.QuorumChange):
                self._quorate = event.quorate
            yield event

    def read(self) -> Reading:
        """Everything, now."""
        for _ in self.news(0):
            pass
        nodes = self._nodes.get(changed=self._changed)
        self._changed = False
        clients = self._clients.get()
        return Reading(
            moment=time.monotonic(),
            clock=time.time(),
            nodes=nodes,
            quorate=self._quorate,
            provider=str(value_of(self.map, "quorum.provider", "")),
            ring_id=self._ring_id,
            votes=self._votes(0),
            cluster=str(value_of(self.map, "totem.cluster_name", "")),
            transport=str(value_of(self.map, "totem.transport", "knet")),
            counters={name: _number(self.statistics, f"stats.srp.{name}") for name in COUNTERS},
            links=self._links.get(),
            clients=clients,
            clients_moment=self._clients.moment,
            connections=_number(self.statistics, "stats.ipcs.global.active"),
            closed_connections=_number(self.statistics, "stats.ipcs.global.closed"),
            send_queue_free=_number(self.statistics, "stats.pg.msg_queue_avail"),
            change=str(value_of(self.map, "runtime.aisexec.membership_change", "")),
            version=str(value_of(self.map, "runtime.aisexec.version", "")),
            waiting=self._waiting.get(),
            awaited=str(value_of(self.map, AWAITED_KEY, "")),
            disk_error=str(value_of(self.map, DISK_KEY, "")),
        )

    def _votes(self, nodeid: int) -> votequorum.Info | None:
        if self.votequorum is None:
            return None
        try:
            return self.votequorum.getinfo(nodeid)
        except NotExistError:
            return None

    def _read_nodes(self) -> tuple[Node, ...]:
        return tuple(self._each_node())

    def _each_node(self) -> Iterator[Node]:
        configured = _by_number(self.map, "nodelist.node.")
        seen = _by_number(self.map, "runtime.members.")
        names = {entry.get("nodeid"): str(entry.get("name", "")) for entry in configured.values()}
        local = configured.get(_number(self.map, "nodelist.local_node_pos", -1), {}).get("nodeid")
        self._addresses = {
            (nodeid, link): str(entry[key])
            for entry in configured.values()
            if isinstance(nodeid := entry.get("nodeid"), int) and nodeid != local
            for link in range(LINKS_MAX)
            if (key := f"ring{link}_addr") in entry
        }
        ids = {nodeid for nodeid in names if isinstance(nodeid, int)} | set(seen)
        for nodeid in sorted(ids):
            state = seen.get(nodeid, {})
            votes = self._votes(nodeid) if state else None
            joins = state.get("join_count", 0)
            yield Node(
                nodeid=nodeid,
                name=names.get(nodeid, ""),
                status=str(state.get("status", "never seen")),
                addresses=tuple(_addresses(str(state.get("ip", "")))),
                joins=joins if isinstance(joins, int) else 0,
                votes=votes.votes if votes else None,
                local=nodeid == local,
            )

    def _read_links(self) -> tuple[Link, ...]:
        return tuple(link for place in sorted(self._addresses) if (link := self._link(*place)))

    def _link(self, nodeid: int, number: int) -> Link | None:
        """None where the transport is another, or does not know it yet."""
        head = f"stats.knet.node{nodeid}.link{number}."
        connected = _number(self.statistics, f"{head}connected", -1)
        if connected < 0:
            return None
        return Link(
            nodeid,
            number,
            self._addresses[nodeid, number],
            connected=connected == 1,
            latency=_number(self.statistics, f"{head}latency_ave") / 1000,
            mtu=_number(self.statistics, f"{head}mtu"),
            down=_number(self.statistics, f"{head}down_count"),
            pings=_number(self.statistics, f"{head}tx_ping_packets"),
            pongs=_number(self.statistics, f"{head}rx_pong_packets"),
        )

    def _each_client(self) -> Generator[Client]:
        last, found = "", 0
        with self.statistics.iteration("stats.ipcs.service") as entries:
            for entry in entries:
                head = entry.key.rpartition(".")[0]
                if head == last:
                    continue
                last = head
                client = self._client(head)
                if client is not None:
                    found += 1
                    yield client
                if found >= CLIENTS_MAX:
                    return

    def _client(self, head: str) -> Client | None:
        _, _, service, pid, *_ = head.split(".")
        try:
            return Client(
                service=SERVICES.get(number := service.removeprefix("service"), number),
                pid=int(pid),
                program=self.statistics.get_string(f"{head}.procname"),
                requests=_number(self.statistics, f"{head}.requests"),
                events=_number(self.statistics, f"{head}.dispatched"),
                queued=_number(self.statistics, f"{head}.queued"),
                refused=_number(self.statistics, f"{head}.overload"),
            )
        except NotExistError:
            # It disconnected meanwhile.
            return None


def value_of(handle: cmap.Handle, key: str, default: int | str) -> object:
    try:
        return handle.get(key).plain
    except NotExistError:
        return default


def _number(handle: cmap.Handle, key: str, default: int = 0) -> int:
    value = value_of(handle, key, default)
    return int(value) if isinstance(value, int | float) else default


def _by_number(handle: cmap.Handle, prefix: str) -> dict[int, dict[str, object]]:
    """Keys like PREFIX.<number>.<name> as {number: {name: value}}."""
    found: dict[int, dict[str, object]] = {}
    for entry in list(handle.iteration(prefix)):
        number, _, name = entry.key[len(prefix) :].partition(".")
        if number.isdecimal():
            try:
                found.setdefault(int(number), {})[name] = handle.get(entry.key).plain
            except CsException as error:
                if not isinstance(error, NotExistError):
                    raise
    return found


def _addresses(text: str) -> Iterable[str]:
    """Of "r(0) ip(10.0.0.1) r(1) ip(10.0.1.1) "."""
    for word in text.split():
        if word.startswith("ip(") and word.endswith(")"):
            yield word[3:-1]
