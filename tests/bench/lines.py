"""Compare multicasts with corosync, and puts, gets and locks with etcd, on lines with delay or loss.

Three nodes are joined through the relay of tests/harness/lines.py. A line is named by its round trip. The
lossy one has 0.2 ms, and loses 2% of all packets, including pings and TCP segments.

Multicasts use C clients on encrypted knet with a token timeout of 3 s. A single one is sent every 20 ms, and
timed until the slowest node has it. Puts of 100 bytes, linearizable gets and locks come from one Python
client on node 1. aisexec has the files of `aisctl init`. etcd is unencrypted, and has its leader on node 1.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import libais
from aisexec_tools.bench.figures import BenchError
from aisexec_tools.bench.wire import Mode
from libais import lck
from tests.bench import durable, others, systems
from tests.bench.clients import Act, Client, together
from tests.bench.counts import Figures
from tests.bench.plan import BEFORE, DEFAULT_TOKEN, ETCD, NODES, STOCK, Effort, Part, Point, flood
from tests.bench.ring import Ring
from tests.bench.systems import System
from tests.harness.inside import inside_namespace
from tests.harness.lines import Lines

LOSSY = "2 % loss"
LINES = {
    "0.2 ms": [{"delay": 0.0002 / 4}] * NODES,
    "2 ms": [{"delay": 0.002 / 4}] * NODES,
    "one node at 10 ms": [{}, {}, {"delay": 0.010 / 2}],
    LOSSY: [{"delay": 0.0002 / 4, "loss": 0.01}] * NODES,
}
"""The settings of each node's cable. The names give round trips, and a packet passes two cables each way."""

STREAM, MULTICAST = "stream of 1,600 bytes", "single multicast"
POINTS = {STREAM: flood(Part.LINES, 1600), MULTICAST: Point(Part.LINES, Mode.RATE, 64, interval=0.02)}
CALLS = ("put", "get", "lock")
KEY = "key"
LOCK_NAMES = 8
"""A client takes these locks in turn, because aisexec grants the same one again without the network."""


def measure(kind: str, names: Sequence[str], effort: Effort, place: Path) -> Iterator[tuple[str, Figures]]:
    """Yield the name and the figures of each run that a system can do, on the lines with these names."""
    checkout = effort.beside if kind == BEFORE else None
    if kind != ETCD:
        (place / "ring").mkdir()
        setup = {"transport": "knet", "encrypted": True, "token": DEFAULT_TOKEN, "checkout": checkout}
        with Ring(kind, NODES, place / "ring", **setup) as ring:
            yield from _multicasts(ring, names, effort)
    if kind != STOCK:
        with systems.start(kind, place, defaults=True, checkout=checkout) as system:
            yield from _calls(system, names, effort.seconds)


def _each_line(network, names: Sequence[str]) -> Iterator[str]:
    with Lines(network) as lines:
        for name in names:
            for node, cable in enumerate(LINES[name], start=1):
                lines.set(node, **cable)
            yield name


def _multicasts(ring: Ring, names: Sequence[str], effort: Effort) -> Iterator[tuple[str, Figures]]:
    """Yield the name and the figures of each run of the C client."""
    with contextlib.closing(_each_line(ring.network, names)) as lines:
        for line in lines:
            for name, point in POINTS.items():
                figures, problems = ring.measure(point, effort.seconds, effort.warmup, point.interval)
                if problems:
                    raise BenchError(f"{line}, {name}: {'; '.join(problems)}")
                yield f"{line}, {name}", figures


def _calls(system: System, names: Sequence[str], seconds: float) -> Iterator[tuple[str, Figures]]:
    """Yield the name and the figures of each kind of call, for one client on node 1."""
    if system.kind == ETCD:
        _lead_from_node_1(system)
    connect = _of_etcd if system.kind == ETCD else _of_aisexec
    with contextlib.closing(_each_line(system.network, names)) as lines:
        for line in lines:
            for call in CALLS:
                client = Client(1, partial(connect, call), durable.time_calls)
                (times,), _ = together(system, [client], seconds)
                yield f"{line}, {call}", {"rate": len(times) / sum(times), "longest": 1000 * max(times)}


def _lead_from_node_1(system: System) -> None:
    """Give etcd its best case, in which the leader is beside the client."""
    with inside_namespace(system.network.hosts[1].name):
        calls = [durable.etcd_gateway(system.address(node)) for node in system.network.hosts]
        statuses = [call("maintenance/status") for call in calls]
        ids = [status["header"]["member_id"] for status in statuses]
        calls[ids.index(statuses[0]["leader"])]("maintenance/transfer-leadership", targetID=ids[0])


def _of_aisexec(call: str, address: str, stack: contextlib.ExitStack) -> Act:
    if call == "lock":
        locks = stack.enter_context(lck.Handle())
        names = itertools.cycle(f"lock{number}" for number in range(LOCK_NAMES))
        for name in itertools.islice(names, LOCK_NAMES):  # the first use also opens a lock
            locks.exclusive(name).release()
        return lambda value: locks.exclusive(next(names)).release()
    store = stack.enter_context(libais.connect()).kv
    store.put(KEY, bytes(durable.SIZE))
    return partial(store.put, KEY) if call == "put" else lambda value: store.get(KEY)


def _of_etcd(call: str, address: str, stack: contextlib.ExitStack) -> Act:
    if call == "lock":
        lock_and_release = others.CLIENTS[ETCD]("lock", "lock", address, stack)
        return lambda value: lock_and_release()
    put = durable.to_json_gateway(KEY, address, stack)
    put(bytes(durable.SIZE))
    gateway = durable.etcd_gateway(address)
    return put if call == "put" else lambda value: gateway("kv/range", key=durable.encoded(KEY.encode()))
