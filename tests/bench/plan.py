"""The measurements of the benchmark and their goals.

* One at a time: the next message is sent when the previous one has been delivered to its sender.
* Idle ring: one message is sent every 20 ms, so the token is held between messages.
* Half load: both daemons get half of corosync's median throughput in the rounds so far. A delayed message
  counts from its scheduled time. Use several rounds, because corosync's throughput with 64 bytes can vary
  twofold in short runs.
* Busy machine: two CPU-bound programs run at the same time.
* Lossy network: each node's packet filter drops 1% of the datagrams at random. The datagrams of one
  segmentation-offload batch are lost together.
* Idle node: CPU time is measured for 20 s, from 5 s after the ring has formed, with corosync's default
  timeouts.
* Encryption: aisexec clusters with and without `secauth: on` run alternately.
* Limited link: one sender uses udp, and tbf limits each interface to 100 Mbit/s. tbf counts Ethernet headers,
  which lowers the maximum share of payload.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.command import SIZES
from aisexec_tools.bench.wire import Mode, Senders

STOCK, OURS, BEFORE = "corosync", "aisexec", "before"
"""Names of the daemons under test. BEFORE is the aisexec of another checkout."""
PREVIOUS = "previous release"
"""The name of `tests.harness.released.optimised()`, whose clients are its own too."""
LIBAIS = "aisexec with libais"
"""The name of aisexec with a C client that links libais instead of corosync's libcpg."""
ETCD, REDIS, NATS = "etcd", "redis", "nats"
KEEPALIVED = "keepalived"
PACEMAKER = "pacemaker"
FLOOR = "floor"
"""The name of the loop in tests.bench.floor."""
SEALED = {BEFORE: "before-secauth", OURS: "aisexec-secauth"}
"""Names of the aisexec variants with `secauth: on`."""
ON_KNET = {BEFORE: "before-knet", OURS: "aisexec-knet"}
"""Names of the variants whose Python and gRPC clients use nodes on encrypted knet, instead of udpu."""

NODES = 3
DEFAULT_TOKEN = 3000
SENDER = 2
"""The sending node. Node 1 would have a slight advantage as the ring's representative."""
OTHERS = (1, 3)
ALL_SIZES = (64, 8000)
LATENCY_SIZES = (64, 8000)
SECAUTH_SIZES = (64, 8000)
BUSY_SIZES = (64, 320, 1600, 8000, 200_000)
BUSY_PROGRAMS = 2
LOST_PERCENT = 1
"""Percentage of datagrams dropped in the lossy network."""
CURVE = (2, 4, 8, 16)
CURVE_SIZES = (64, 8000)
IDLE_INTERVAL = 0.02
"""Seconds between messages, long enough for the token to be held."""
LIBRARY_SIZE = 64
LINK_SIZE = 8000
LINK_BITS = 100_000_000
"""Bits per second of the rate-limited link, per node and direction."""
MOVES = {1: "move 1 virtual IP", 80: "move 80 virtual IPs"}
"""The names of the runs in tests.bench.virtual_ips, by the number of addresses."""
HALF = 0.5
"""The share of corosync's throughput that the `half load` runs offer to both daemons."""
CHECK_LOADS = ("m", "l")
"""The loads of `etcdctl check perf`: up to 1,000 writes per second from 200 clients, and 8,000 from 500."""

IDLE = "processor of an idle node, token 3000 ms"
MEMORY = "resident memory"
FAILOVER = "failover"
PAUSE = "pause after a power loss"
"""Names of the measurements that are not a run of the C client."""


class Part(StrEnum):
    """A part of the benchmark that --only can select. KNET uses aes256 and sha256, as most clusters do."""

    CHECK = "check"
    KNET = "knet"
    ONE = "one"
    ALL = "all"
    BUSY = "busy"
    IDLE = "idle"
    LOSSY = "lossy"
    LATENCY = "latency"
    FAILOVER = "failover"
    UNITS = "units"
    DEPLOYMENT = "deployment"
    SESSIONS = "sessions"
    MEMORY = "memory"
    ADDRESSES = "addresses"
    SECAUTH = "secauth"
    CURVE = "curve"
    LINK = "link"
    LINES = "lines"
    DURABLE = "durable"
    STORE = "store"
    LIBRARY = "library"
    CALLS = "calls"
    EVERYDAY = "everyday"
    TRIPS = "trips"
    PATRONI = "patroni"
    OTHERS = "others"
    SERVICES = "services"
    COPIES = "copies"
    PAUSE = "pause"
    BYSTANDERS = "bystanders"


PYTHON_PARTS = (
    Part.CHECK,
    Part.DURABLE,
    Part.STORE,
    Part.LIBRARY,
    Part.CALLS,
    Part.EVERYDAY,
    Part.OTHERS,
    Part.PAUSE,
)
"""The parts whose runs are in tests.bench.workloads."""


class Point(NamedTuple):
    """The parameters of one client run.

    `interval` is the seconds between messages. With Mode.RATE, None means half of corosync's throughput.
    """

    part: Part
    mode: Mode
    size: int
    senders: Senders = Senders.ONE
    interval: float | None = 0.0

    @property
    def name(self) -> str:
        """The run's name, such as `throughput, one sending, 64 bytes`. It is the same in every round."""
        match self.mode:
            case Mode.FLOOD:
                kind = f"throughput, {self.senders.name.lower()} sending"
            case Mode.PING:
                kind = "latency, idle ring" if self.interval else "latency, one at a time"
            case Mode.RATE:
                kind = "latency, half load"
        return f"{kind}, {self.size} bytes"


def flood(part: Part, size: int, senders: Senders = Senders.ONE) -> Point:
    """Return a run that sends as fast as possible."""
    return Point(part, Mode.FLOOD, size, senders)


def points(part: Part) -> list[Point]:
    """Return the client runs of a part. Parts such as FAILOVER, IDLE and MEMORY have none."""
    match part:
        case Part.KNET:
            return [
                *(flood(part, size) for size in SIZES),
                *(Point(part, Mode.PING, size) for size in LATENCY_SIZES),
            ]
        case Part.ONE:
            return [flood(part, size) for size in SIZES]
        case Part.ALL:
            return [flood(part, size, Senders.ALL) for size in ALL_SIZES]
        case Part.LOSSY:
            return [flood(part, size) for size in ALL_SIZES]
        case Part.BUSY:
            return [flood(part, size) for size in BUSY_SIZES]
        case Part.LATENCY:
            return [
                *(Point(part, Mode.PING, size) for size in LATENCY_SIZES),
                Point(part, Mode.PING, LATENCY_SIZES[0], interval=IDLE_INTERVAL),
                *(Point(part, Mode.RATE, size, interval=None) for size in LATENCY_SIZES),
            ]
        case Part.SECAUTH:
            return [
                *(flood(part, size) for size in SECAUTH_SIZES),
                *(Point(part, Mode.PING, size) for size in SECAUTH_SIZES),
            ]
        case Part.CURVE:
            return [flood(part, size, Senders.ALL) for size in CURVE_SIZES]
        case Part.LIBRARY:
            return [flood(part, LIBRARY_SIZE)]
        case Part.LINK:
            return [flood(part, LINK_SIZE)]
        case _:
            return []


@dataclass(frozen=True)
class Effort:
    """What to measure, for how long and how often.

    `seconds` and `warmup` apply to each run. `curve` lists the ring sizes of the scaling curve. `named`
    selects runs by substrings of their names, and `summary` those of SUMMARY. `alone` leaves out the other
    systems. `beside` is the checkout that provides BEFORE. With `reuse`, the parts in PYTHON_PARTS share
    aisexec's clusters, which last for all rounds.
    """

    seconds: float = 3.0
    warmup: float = 1.0
    rounds: int = 5
    curve: tuple[int, ...] = CURVE
    curve_rounds: int = 3
    parts: frozenset[Part] = frozenset(Part)
    named: tuple[str, ...] = ()
    summary: bool = False
    alone: bool = False
    transport: str = "udpu"
    beside: Path | None = None
    reuse: bool = False

    @property
    def versions(self) -> tuple[str, ...]:
        """The versions of aisexec under test."""
        return (OURS,) if self.beside is None else (BEFORE, OURS)

    @property
    def kinds(self) -> tuple[str, ...]:
        """The daemons under test, in the order in which they take turns."""
        return self.versions if self.alone else (STOCK, *self.versions)

    def selects(self, part: Part, name: str) -> bool:
        """Return True if the run with this name is selected."""
        return (
            part in self.parts
            and (not self.named or any(text in name for text in self.named))
            and (not self.summary or any((target.part, target.run) == (part, name) for target in SUMMARY))
        )

    def points(self, part: Part) -> list[Point]:
        """Return the selected runs of a part."""
        return [point for point in points(part) if self.selects(part, point.name)]

    def wants(self, part: Part) -> bool:
        """Return True if anything in this part is selected."""
        return bool(self.points(part)) if points(part) else self.selects(part, part.value)


QUICK = Effort(
    seconds=0.8,
    warmup=0.2,
    rounds=1,
    curve=(2, 4),
    curve_rounds=1,
    parts=frozenset(Part)
    - {Part.CHECK, Part.SERVICES, Part.COPIES, Part.UNITS, Part.DEPLOYMENT, Part.SESSIONS, Part.PATRONI}
    - {Part.LINES, Part.CALLS, Part.EVERYDAY, Part.TRIPS, Part.BYSTANDERS},
)
"""A two-minute smoke test. Its figures are too noisy to use."""


class Goal(NamedTuple):
    """A lower or upper bound for a ratio."""

    ratio: float
    at_least: bool = True

    def reached(self, ratio: float) -> bool:
        """Return True if the ratio meets the goal after rounding to the two printed decimals."""
        return round(ratio, 2) >= self.ratio if self.at_least else round(ratio, 2) <= self.ratio

    def __str__(self) -> str:
        return f"{'≥' if self.at_least else '≤'} {self.ratio:g}"


def throughput_goal(point: Point) -> Goal:
    """Return the goal for aisexec's message rate relative to corosync's."""
    if point.senders == Senders.ALL:
        return Goal(2.0 if point.size < 1600 else 2.5)
    if point.part == Part.BUSY:
        return Goal(2.0 if point.size < 1600 else 3.0)
    return Goal(3.0 if point.size < 1600 else 4.0)


def knet_goal(point: Point, where: str) -> Goal:
    """Return the goal on encrypted knet, for the message rate or for the median latency at `where`."""
    if point.mode == Mode.FLOOD:
        return Goal(4.0 if point.size < 1600 else 5.0)
    return Goal(0.6 if where == "self" else 0.9, at_least=False)


def latency_goal(point: Point, where: str, figure: str) -> Goal:
    """Return the goal for aisexec's latency relative to corosync's. `where` is "self" or another node."""
    if figure == "p99":
        return Goal(0.5 if point.mode == Mode.RATE else 1.2, at_least=False)
    if point.interval == 0.0:
        return Goal(0.6 if where == "self" else 0.9, at_least=False)
    return Goal(1.0, at_least=False)


def curve_goal(point: Point, nodes: int) -> Goal | None:
    """Return the goal for the relative message rate of a large ring, or None for other runs."""
    return Goal(2.5) if nodes >= 8 and point.size == 64 else None


CPU_GOAL = Goal(0.25, at_least=False)
IDLE_GOAL = Goal(0.3, at_least=False)
"""Absolute goals, not ratios: IDLE_GOAL is in percent of one core, and MEMORY_GOAL in megabytes."""
MEMORY_GOAL = Goal(45.0, at_least=False)
SEALED_GOAL = Goal(0.7)
SEALED_LATENCY_GOAL = Goal(1.3, at_least=False)
CURVE_GOAL = Goal(1.0)
LINK_GOAL = Goal(0.92)
"""The share of the link's bit rate that carries payload."""
GRPC_GOAL = Goal(1.0)
GRPC_GOALS = {
    "gRPC put, 256 calls in flight": Goal(2.0),
    "gRPC put of 20,000 keys, 256 calls in flight": Goal(1.6),
    "gRPC compare and put, 256 calls in flight": Goal(1.3),
}
"""The runs whose ratio to etcd has a higher goal."""
GRPC_CPU_GOAL = Goal(1.05, at_least=False)
"""The CPU time of all daemons and gateways for a call, as a ratio to the previous release."""
GRPC_SPREAD_GOAL = Goal(0.7)
"""The rate of the slowest cluster, as a ratio to the median of the rounds."""
DURABLE_RATE_GOAL = Goal(2.0)
DURABLE_LATENCY_GOAL = Goal(0.5, at_least=False)
"""The durable goals are ratios to etcd."""


class Target(NamedTuple):
    """A row of the summary: a figure of a run, and the goal for its ratio to that of `peer`."""

    part: Part
    run: str
    peer: str
    goal: Goal
    figure: str = "rate"
    unit: str = "per second"
    detail: str = ""
    """Completes the run's name."""
    peer_figure: str = ""
    """The peer's figure, if it has another name."""


CHECKS = {load: f"etcdctl check perf --load {load}" for load in CHECK_LOADS}
"""The names of the whole checks. Each takes a minute on each system, so they are not in SUMMARY."""

STREAMS = tuple(
    flood(part, size) for part, sizes in ((Part.KNET, (1600, 8000)), (Part.ONE, (64, 320))) for size in sizes
)
"""The CPG runs of the summary, which are also compared with FLOOR."""

SUMMARY = (
    *(
        Target(Part.PAUSE, PAUSE, ETCD, Goal(1.0, at_least=False), client, "s", f", {client}", "store")
        for client in ("store", "queue", "group")
    ),
    Target(Part.STORE, "store, 16 clients", ETCD, Goal(3.0)),
    Target(Part.STORE, "store, 1 client", ETCD, Goal(0.6, at_least=False), "median", "ms", ", latency"),
    Target(Part.STORE, "gateway, 1 client", ETCD, Goal(0.8)),
    Target(Part.STORE, "gateway, 16 clients", ETCD, Goal(1.0)),
    Target(Part.OTHERS, "acknowledged jobs, 4 workers, one at a time", REDIS, Goal(0.8)),
    Target(Part.OTHERS, "a queue, 1 sender", REDIS, Goal(0.8)),
    Target(Part.OTHERS, "a lock each, 16 programs", REDIS, Goal(1.2)),
    *(
        Target(one.part, one.name, STOCK, Goal(5.0), detail=", encrypted knet" * (one.part is Part.KNET))
        for one in STREAMS
    ),
)
