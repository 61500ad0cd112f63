"""Read the cluster state for aisexec-top from the daemon's cmap, statistics and quorum services."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from typing import Final, Generic, TypeVar

from aisexec_ipc.state_keys import AWAITED_KEY, DISK_KEY
from aisexec_ipc.status.health import durable_health
from aisexec_tools.common.health import ClusterHealth, DurableHealth, Health, HealthUnavailable
from aisexec_tools.corosync.connections import Connections
from aisexec_tools.monitoring.top import fallback
from aisexec_tools.monitoring.top.services import NOTHING, Services, ServiceSnapshot
from libais import cmap, quorum, votequorum
from libais.amf_admin import Entity, Row
from libais.errors import CsException, LibraryError, NotExistError, NotSupportedError

T = TypeVar("T")

VERSION_KEY: Final = "runtime.aisexec.version"
MEMBERSHIP_PREFIX: Final = "runtime.aisexec.membership_"
NO_RING: Final = quorum.RingId(0, 0)
CLIENTS_MAX: Final = 1000
"""Maximum number of client connections examined in one reading. Further ones are only counted."""
LINKS_MAX: Final = 8
"""Maximum number of links between two nodes."""
READING_SHARE: Final = 0.1
"""Largest share of time spent on one kind of read. Slow reads are repeated less often to limit the load."""
NODES_PERIOD: Final = 5.0
"""Seconds between reads of the node list while the membership is unchanged."""
HEALTH_AGE_MAX: Final = 4.0
"""Seconds after which the health is read again, even if that exceeds READING_SHARE."""
NO_HEALTH: Final = ClusterHealth("", "", quorate=False)
"""The health of a reading that has none. Its state is UNKNOWN."""
STEP: Final = 0.1
"""Seconds that one reading may spend on a long list. The next reading continues where it stopped."""
SERVICES: Final = {
    "0": "cmap", "1": "cfg", "2": "cpg", "3": "quorum", "5": "votequorum", "12": "files",
    "17": "evs", "18": "clm", "19": "ckpt", "20": "evt", "21": "lck", "22": "msg", "23": "amf", "25": "kv",
}  # fmt: skip
"""Service names by the service id that appears in the stats.ipcs keys."""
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
    """A node that is configured, or is or was a member.

    `status` is "joined", "left" or "never seen". `addresses` has one entry per link. `joins` counts how often
    the node has joined.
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
        """The node's name, or "node <id>" if it has none."""
        return self.name or f"node {self.nodeid}"


@dataclass(frozen=True)
class Link:
    """A knet link to another node. `down` counts how often it has failed."""

    nodeid: int
    number: int
    address: str
    connected: bool = False
    latency: float = 0.0
    """Average latency in milliseconds."""
    mtu: int = 0
    down: int = 0
    pings: int = 0
    pongs: int = 0


@dataclass(frozen=True)
class Client:
    """One client connection to a service."""

    service: str
    pid: int
    program: str
    requests: int = 0
    events: int = 0
    queued: int = 0
    refused: int = 0
    """Requests that the client had to retry because the daemon was busy."""


@dataclass(frozen=True)
class MembershipChange:
    """The latest membership change. What the daemon does not publish is empty."""

    text: str = ""
    """The log line, which identifies the change."""
    pause: float = 0.0
    """The seconds without message delivery."""
    cause: str = ""
    departures: Mapping[int, tuple[str, str]] = field(default_factory=dict)
    """Why each node has left, as a word and in the wording of the log."""


@dataclass(frozen=True)
class Reading:
    """One sample of the daemon's state, taken at monotonic time `moment` and Unix time `clock`."""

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
    """Monotonic time at which `clients` was read."""
    connections: int = 0
    change: MembershipChange = field(default_factory=MembershipChange)
    version: str = ""
    """The aisexec version. Empty if the daemon is corosync."""
    waiting: ServiceSnapshot = NOTHING
    awaited: str = ""
    """The nodes that may have newer durable state, in the format of AWAITED_KEY."""
    health: ClusterHealth = NO_HEALTH

    @property
    def members(self) -> tuple[Node, ...]:
        """The nodes that are currently in the ring."""
        return tuple(node for node in self.nodes if node.status == "joined")

    def label(self, nodeid: int) -> str:
        """Return the display name of a node."""
        return next((node.label for node in self.nodes if node.nodeid == nodeid), f"node {nodeid}")


class Paced(Generic[T]):
    """A cached value, refreshed only as often as READING_SHARE allows, unless it is known to have changed."""

    def __init__(self, read: Callable[[], T], period: float = 0.0, longest: float = math.inf) -> None:
        """`period` and `longest` are the minimum and the maximum number of seconds between two reads."""
        self._read = read
        self._period = period
        self._longest = longest
        self._value: T | None = None
        self._due = 0.0
        self.moment = 0.0
        """Monotonic time of the last read."""

    def get(self, *, changed: bool = False, age: float = 0.0) -> T:
        """Return the value, reading it again if it has `changed`, or is due and `age` seconds old."""
        now = time.monotonic()
        if self._value is None or changed or now >= max(self._due, self.moment + age):
            self._value = self._read()
            self.moment = time.monotonic()
            self._due = now + min(self._longest, max(self._period, (self.moment - now) / READING_SHARE))
        return self._value


class Stepped(Generic[T]):
    """A cached list that is read in full the first time, and afterwards for at most STEP seconds per call."""

    def __init__(self, walk: Callable[[], Generator[T]]) -> None:
        self._walk = walk
        self._walking: Generator[T] | None = None
        self._found: list[T] = []
        self._value: tuple[T, ...] | None = None
        self._spent = 0.0
        self._due = 0.0
        self.moment = 0.0
        """Monotonic time at which the last complete pass ended."""

    def get(self, *, age: float = 0.0) -> tuple[T, ...]:
        """Return the last complete list. First continue a pass, if one is due and the list is `age` old."""
        begin = time.monotonic()
        if self._value is not None and begin < max(self._due, self.moment + age):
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
        """Abandon the current pass."""
        if self._walking is not None:
            with suppress(CsException):
                self._walking.close()


class Reader(Connections):
    """A context manager that connects to the daemon and takes readings.

    All methods raise CsException if the daemon is not running or exits.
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
        """Configured addresses of the other nodes, keyed by (node id, link number)."""
        self._links = Paced(self._read_links)
        self._clients = Stepped(self._each_client)
        self._stack.callback(self._clients.stop)
        self._services = Services(self._stack, lambda key: _number(self.statistics, key))
        self._waiting = Paced(self._services.read)
        self._history = Paced(self._services.history)
        self._latest_change: tuple[Row, ...] = ()
        self._changed_at = -math.inf
        self.idle_age = 0.0
        """Seconds for which the lists are reused once the membership and AMF have been quiet for as long."""
        self._health = Paced(self._read_health, longest=HEALTH_AGE_MAX)

    def _open_votequorum(self, stack: ExitStack) -> votequorum.Handle | None:
        if self.quorum.quorum_type == quorum.QuorumType.FREE:
            return None
        try:
            return stack.enter_context(votequorum.Handle())
        except (LibraryError, NotSupportedError):
            return None

    def changes(self, timeout: float) -> Iterator[quorum.Event]:
        """Yield membership and quorum changes until none has arrived for `timeout` seconds."""
        for event in self.quorum.events(timeout):
            self._changed = True
            self._ring_id = event.ring_id
            if isinstance(event, quorum.QuorumChange):
                self._quorate = event.quorate
            yield event

    def read(self) -> Reading:
        for _ in self.changes(0):
            pass
        nodes = self._nodes.get(changed=self._changed)
        history = self._history.get()  # never reused for long, because the daemon lists only the latest rows
        if self._changed or history[:1] != self._latest_change:
            self._latest_change, self._changed_at = history[:1], time.monotonic()
        age = self.idle_age if time.monotonic() > self._changed_at + self.idle_age else 0.0
        health = self._health.get(changed=self._changed, age=age)
        self._changed = False
        clients = self._clients.get(age=age)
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
            change=_membership_change(self.map, nodes),
            version=str(value_of(self.map, VERSION_KEY, "")),
            waiting=self._waiting.get(age=age)._replace(changes=history),
            awaited=str(value_of(self.map, AWAITED_KEY, "")),
            health=health,
        )

    def _read_health(self) -> ClusterHealth:
        if not value_of(self.map, VERSION_KEY, ""):
            return replace(self._membership(fallback.COROSYNC), durable=DurableHealth(Health.STOPPED))
        try:
            return self._services.health()
        except HealthUnavailable as error:
            health = self._membership(f"No health report: {error}.")
        if not _number(self.statistics, "stats.amf.services"):
            return health
        names = (row.label for row in self._waiting.get().services if row.entity is Entity.INSTANCE)
        return replace(health, services=fallback.unknown_services(names))

    def _membership(self, warning: str) -> ClusterHealth:
        """Return the health that follows from membership, quorum and cmap, with a warning that says why."""
        nodes, quorate = self._nodes.get(), self._quorate
        awaited, disk_error = (str(value_of(self.map, key, "")) for key in (AWAITED_KEY, DISK_KEY))
        return ClusterHealth(
            str(value_of(self.map, "totem.cluster_name", "cluster")),
            next((node.label for node in nodes if node.local), ""),
            quorate,
            tuple(
                fallback.node_by_membership(node.label, node.nodeid, node.status, quorate=quorate)
                for node in nodes
            ),
            durable=durable_health(awaited, disk_error, quorate=quorate),
            warnings=(warning,),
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
        """Return a link's statistics, or None if the transport is not knet or does not know the link yet."""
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
            # The client has disconnected meanwhile.
            return None


def _membership_change(handle: cmap.Handle, nodes: Iterable[Node]) -> MembershipChange:
    def read(name: str) -> str:
        return str(value_of(handle, MEMBERSHIP_PREFIX + name, ""))

    text = read("change")  # This is read first, so that the other keys are at least as new.
    departures = {
        node.nodeid: (reason, read(f"left.{node.nodeid}.text"))
        for node in nodes
        if node.status == "left" and (reason := read(f"left.{node.nodeid}.reason"))
    }
    pause = _number(handle, f"{MEMBERSHIP_PREFIX}pause") / 1000
    return MembershipChange(text, pause, read("cause"), departures)


def value_of(handle: cmap.Handle, key: str, default: int | str) -> object:
    try:
        return handle.get(key).plain
    except NotExistError:
        return default


def _number(handle: cmap.Handle, key: str, default: int = 0) -> int:
    value = value_of(handle, key, default)
    return int(value) if isinstance(value, int | float) else default


def _by_number(handle: cmap.Handle, prefix: str) -> dict[int, dict[str, object]]:
    """Return the keys of the form PREFIX.<number>.<name> as {number: {name: value}}."""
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
    """Yield the addresses in a string such as "r(0) ip(10.0.0.1) r(1) ip(10.0.1.1) "."""
    for word in text.split():
        if word.startswith("ip(") and word.endswith(")"):
            yield word[3:-1]
