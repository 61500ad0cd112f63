"""The statistics map of cmap: corosync's counters with their names and types, plus those of aisexec.

Values are fetched from their source on demand. As in corosync (docs/protocol/ipc.md 5.3.4), all keys are
read-only except stats.clear.*, which reset counters when set to any value.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from aisexec.icmap import Change, MapError, TrackEvent, Value, ValueType, single, text, u8, u32, u64
from aisexec.limits import STATS_CACHE, STATS_INTERVAL, STATS_TRACKS_MAX
from aisexec.services.base.timers import Alarm
from aisexec_ipc.errors import CsError
from aisexec_ipc.structure import NamedTuple

SERVICE_IDS = {
    "cmap": 0, "cfg": 1, "cpg": 2, "quorum": 3, "votequorum": 5, "files": 12,
    "evs": 17, "clm": 18, "ckpt": 19, "evt": 20, "lck": 21, "msg": 22, "amf": 23, "kv": 25,
}  # fmt: skip
"""Service ids by socket name. They repeat those in the registry, which this module cannot import."""

TYPES: Mapping[str, Callable[[int], Value]] = {
    "stats.pg.msg_queue_avail": u32,
    "stats.pg.msg_reserved": u32,
    "stats.srp.continuous_gather": u32,
    "stats.srp.continuous_sendmsg_failures": u32,
    "stats.srp.firewall_enabled_or_nic_failure": u8,
    "stats.srp.mtt_rx_token": u32,
    "stats.srp.avg_token_workload": u32,
    "stats.srp.avg_backlog_calc": u32,
}
"""The value types of counters that are not 64 bits wide. For knet links, see LINK_TYPES."""

LINK_PREFIX = "stats.knet.node"
LINK_TYPES: Mapping[str, Callable[[int], Value]] = {
    "enabled": u8,
    "connected": u8,
    "mtu": u32,
    **{f"latency_{name}": u32 for name in ("min", "max", "ave", "samples")},
    **{f"{way}_count": u32 for way in ("down", "up")},
    **{f"tx_{kind}_errors": u32 for kind in ("pmtu", "ping", "pong", "data")},
    **{f"tx_{kind}_retries": u32 for kind in ("pmtu", "ping", "pong", "data")},
}
LINK_STATES = ("enabled", "connected", "mtu", "latency_min", "latency_max", "latency_ave", "latency_samples")
"""The link statistics that are gauges and not counters."""


def type_of(key: str) -> Callable[[int], Value]:
    """Return the function that turns this key's number into a cmap value."""
    if key.startswith(LINK_PREFIX):
        return LINK_TYPES.get(key.rpartition(".")[2], u64)
    return TYPES.get(key, u64)


def is_gauge(key: str) -> bool:
    """Return True if the key is a gauge, an average or an extreme, which clearing leaves alone."""
    if key.startswith(LINK_PREFIX):
        return key.endswith(LINK_STATES)
    return key in STATES or "longest" in key or "_time_" in key


CONNECTION_TYPES: Mapping[str, Callable[[int], Value]] = {
    "queueing": lambda number: Value(ValueType.I32, number.to_bytes(4, "little", signed=True)),
    "queued": u32,
    "sent": u32,
    "flow_control": u32,
}
CONNECTION_KEYS = (
    "queueing", "queued", "invalid_request", "overload", "sent", "procname", "requests", "responses",
    "dispatched", "send_retries", "recv_retries", "flow_control", "flow_control_count",
)  # fmt: skip
"""The keys of a connection, in the order in which trackers are notified of them."""
SORTED_KEYS = sorted(CONNECTION_KEYS)

STATES = frozenset(
    {
        *TYPES,
        "stats.srp.time_since_token_last_received",
        "stats.srp.time_since_standstill",
        "stats.srp.excluded",
        "stats.net.continuous_send_failures",
        "stats.ipcs.global.active",
    }
)
"""The keys that are gauges and not counters."""

CLEAR = "stats.clear."
CLEARED = {
    "knet": ("stats.knet.", "stats.net."),
    "ipc": ("stats.ipcs.",),
    "totem": ("stats.srp.", "stats.pg."),
    "schedmiss": (),
    "all": ("stats.",),
}
CONNECTION_STATES = ("queueing", "queued", "flow_control", "procname")
U32, U64 = 2**32, 2**64
NOTHING: Mapping[str, int | str] = {}


class Connection(NamedTuple):
    """A client connection, with the IPC server's statistics for it under corosync's names."""

    service: str
    pid: int
    id: int
    figures: Mapping[str, int | str]

    @property
    def head(self) -> str:
        """The prefix of this connection's keys. It has our client id where corosync has a memory address."""
        return f"stats.ipcs.service{SERVICE_IDS[self.service]}.{self.pid}.0x{self.id:x}."


class Source(Protocol):
    """The provider of statistics, normally the event loop."""

    def counters(self) -> Iterator[tuple[str, int]]:
        """Yield every counter as a (key, value) pair."""

    def connections(self) -> Iterator[Connection]:
        """Yield all client connections."""

    def connection(self, client: int) -> Connection | None:
        """Return one connection. A closed one stays available until trackers have been notified."""

    def pauses(self) -> Sequence[tuple[int, float]]:
        """Return scheduling pauses, newest first, as (milliseconds since 1970, duration in milliseconds)."""

    def forget_pauses(self) -> None:
        """Clear the list of scheduling pauses."""


class NoSource:
    """A Source without any statistics, as used in the simulator."""

    def counters(self) -> Iterator[tuple[str, int]]:
        return iter(())

    def connections(self) -> Iterator[Connection]:
        return iter(())

    def connection(self, client: int) -> Connection | None:
        return None

    def pauses(self) -> Sequence[tuple[int, float]]:
        return ()

    def forget_pauses(self) -> None:
        pass


@dataclass(slots=True, eq=False)
class StatsTrack:
    """A client's subscription to statistics. A single key is polled for changes."""

    key: str | None
    bits: int
    callback: Callable[[Change], None]
    last: Value | None = field(default=None)

    @property
    def polled(self) -> bool:
        return self.key is not None and not self.bits & TrackEvent.PREFIX


class StatsMap:
    """Presents all statistics as cmap keys."""

    def __init__(
        self, now: Callable[[], float], call_later: Callable[[float, Callable[[], None]], Alarm]
    ) -> None:
        self.source: Source = NoSource()
        self._now = now
        self._call_later = call_later
        self._values: dict[str, Value] = {}
        self._keys: list[str] = []
        self._read_at = float("-inf")
        self._heads: list[str] = []
        """The key prefixes of all connections, sorted."""
        self._clients: dict[str, int] = {}
        """The client id for each key prefix."""
        self._base: dict[str, int] = {}
        """The value that each counter had when it was last cleared."""
        self._base_of_clients: dict[str, Mapping[str, int | str]] = {}
        """The statistics that each connection had when they were last cleared, by key prefix."""
        self._tracks: list[StatsTrack] = []
        self._alarm: Alarm | None = None

    # ------------------------------------------------------------- reading

    def get(self, key: str) -> Value | None:
        """Return the value of a key, or None if it does not exist."""
        head, dot, name = key.rpartition(".")
        client = self._clients.get(head + dot)
        if client is not None:
            connection = self.source.connection(client)
            return None if connection is None else self._connection_value(connection, name)
        self._read()
        return self._values.get(key)

    def next_key(self, after: str | None, prefix: str) -> str | None:
        """Return the first key with `prefix` that sorts after `after`, or None."""
        self._read()
        keys = self._keys
        index = bisect_left(keys, prefix) if after is None else bisect_right(keys, after)
        found = [key for key in keys[index : index + 1] if key.startswith(prefix)]
        found += self._next_of_clients(after, prefix)
        return min(found, default=None)

    def _next_of_clients(self, after: str | None, prefix: str) -> list[str]:
        """Return the next matching key among those of connections, as a list of at most one."""
        start = prefix if after is None else after
        first = max(0, bisect_right(self._heads, start) - 1)
        for head in self._heads[first : first + 2]:
            for name in SORTED_KEYS:
                key = head + name
                if key.startswith(prefix) and (after is None or key > after):
                    return [key]
        return []

    def _read(self) -> None:
        """Refresh all counters if the cache is stale. A client that reads one usually reads many."""
        if self._now() - self._read_at <= STATS_CACHE:
            return
        self._read_at = self._now()
        values: dict[str, Value] = {}
        for key, number in self.source.counters():
            values[key] = type_of(key)(self._since_clear(key, number) % self._modulus(key))
        for position, (at, duration) in enumerate(self.source.pauses()):
            values[f"stats.schedmiss.{position}.timestamp"] = u64(at)
            values[f"stats.schedmiss.{position}.delay"] = single(duration)
        if values.keys() != self._values.keys():
            self._keys = sorted(values)
        self._values = values

    @staticmethod
    def _modulus(key: str) -> int:
        make = type_of(key)
        return U64 if make is u64 else 256 if make is u8 else U32

    def _connection_value(self, connection: Connection, name: str) -> Value | None:
        if name not in CONNECTION_KEYS:
            return None
        figure = connection.figures.get(name, 0)
        if isinstance(figure, str):
            return text(figure)
        base = self._base_of_clients.get(connection.head, NOTHING).get(name, 0)
        if isinstance(base, int) and name not in CONNECTION_STATES:
            figure = max(0, figure - base)
        make = CONNECTION_TYPES.get(name)
        return u64(figure) if make is None else make(figure % U32)

    # ------------------------------------------------------------- clearing

    def _since_clear(self, key: str, number: int) -> int:
        return max(0, number - self._base.get(key, 0)) if self._base else number

    def set(self, key: str) -> None:
        """Clear the counters that a stats.clear.* key names. Raise MapError for any other key."""
        self._check_access(key)
        wanted = [what for what in CLEARED if key.startswith(CLEAR + what)]
        if not wanted:
            raise MapError(CsError.NOT_SUPPORTED, f"{key}: no such group of statistics")
        for what in wanted:
            self._clear(CLEARED[what])
            if what in ("schedmiss", "all"):
                self.source.forget_pauses()
        self._read_at = float("-inf")

    def _clear(self, prefixes: tuple[str, ...]) -> None:
        """Record the current values as the new zero, in one pass over counters and connections."""
        for key, number in self.source.counters():
            if key.startswith(prefixes) and not is_gauge(key):
                self._base[key] = number
        for connection in self.source.connections():
            if connection.head.startswith(prefixes):
                self._base_of_clients[connection.head] = connection.figures

    def refuse(self, key: str) -> None:
        """Reject a delete or adjust call by raising MapError with ACCESS or NOT_SUPPORTED."""
        self._check_access(key)
        raise MapError(CsError.NOT_SUPPORTED, "statistics can be read, and cleared by stats.clear")

    def _check_access(self, key: str) -> None:
        if not key.startswith(CLEAR):
            raise MapError(CsError.ACCESS, f"{key} is read-only")

    # ------------------------------------------------------------- tracks

    def track(self, key: str | None, bits: int, callback: Callable[[Change], None]) -> StatsTrack:
        """Track the keys added and deleted under a prefix, or poll one key every STATS_INTERVAL.

        Raise MapError with NOT_SUPPORTED for a prefix without both ADD and DELETE, and with NO_RESOURCES if
        there are too many tracks.
        """
        if len(self._tracks) >= STATS_TRACKS_MAX:
            raise MapError(CsError.NO_RESOURCES, f"limit of {STATS_TRACKS_MAX} statistics tracks reached")
        both = TrackEvent.ADD | TrackEvent.DELETE
        if bits & TrackEvent.PREFIX and bits & both != both:
            raise MapError(CsError.NOT_SUPPORTED, "under a prefix only ADD together with DELETE is tracked")
        track = StatsTrack(key, bits, callback)
        if track.polled and key is not None:
            track.last = self.get(key)
        self._tracks.append(track)
        self._arm()
        return track

    def untrack(self, track: StatsTrack) -> None:
        self._tracks.remove(track)

    def _arm(self) -> None:
        pending = self._alarm is not None and self._alarm.pending
        if not pending and any(track.polled for track in self._tracks):
            self._alarm = self._call_later(STATS_INTERVAL, self._poll)

    def _poll(self) -> None:
        """Notify trackers of changed values. As in corosync, the old value reported equals the new one."""
        for track in list(self._tracks):
            if track.polled and track.key is not None:
                value = self.get(track.key)
                if value is not None and value != track.last:
                    track.last = value
                    track.callback(Change(track.key, TrackEvent.MODIFY, value, value))
        self._arm()

    def connection_changed(self, client: int, event: TrackEvent) -> None:
        """Add or delete the keys of a client that has connected or disconnected, and notify trackers."""
        connection = self.source.connection(client)
        if connection is None:
            return
        if event is TrackEvent.ADD:
            insort(self._heads, connection.head)
            self._clients[connection.head] = client
        interested = [track for track in self._tracks if track.bits & event]
        for name in CONNECTION_KEYS if interested else ():
            value = self._connection_value(connection, name)
            self._notify(interested, Change(connection.head + name, event, value, value))
        if event is TrackEvent.DELETE and self._clients.pop(connection.head, None) is not None:
            del self._heads[bisect_left(self._heads, connection.head)]
            self._base_of_clients.pop(connection.head, None)

    @staticmethod
    def _notify(tracks: list[StatsTrack], change: Change) -> None:
        for track in tracks:
            prefix = bool(track.bits & TrackEvent.PREFIX)
            if track.key == change.key or (prefix and change.key.startswith(track.key or "")):
                track.callback(change)
