"""Compare durable writes with etcd: to a checkpoint, to the key-value store, and through the gateway.

Each client writes 100 bytes to its own key, and waits for the acknowledgement before the next write. etcd and
the gateway get the same JSON client.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import statistics
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import libais
from aisexec_tools.bench.figures import BenchError
from libais import ckpt
from tests.bench.clients import Act, Client, together
from tests.bench.counts import Figures, per_operation
from tests.bench.plan import ETCD, NODES
from tests.bench.systems import ETCD_PORT, TIMEOUT, System, with_gateways

CLIENTS = (1, 16)
SIZE = 100

Writer = Callable[[str, str, contextlib.ExitStack], Act]
"""Takes the key and the server's address, and returns a call that writes a value."""


def measure(writer: Writer, clients: int, system: System, seconds: float) -> Figures:
    """Return the writes per second, the median latency in milliseconds, and the counts for each write."""

    def connect(key: str, address: str, stack: contextlib.ExitStack) -> Act:
        write = (to_json_gateway if system.kind == ETCD else writer)(key, address, stack)
        write(bytes(SIZE))
        return write

    writers = [Client(n % NODES + 1, partial(connect, f"client{n}"), time_calls) for n in range(clients)]
    results, totals = together(system, writers, seconds)
    latencies = [latency for result in results for latency in result]
    figures = {"rate": len(latencies) / seconds, "median": statistics.median(latencies) * 1000}
    return figures | per_operation(totals, len(latencies))


def measure_gateway(clients: int, system: System, seconds: float) -> Figures:
    """Measure writes through the JSON gateway of either system."""
    with with_gateways(system) as served:
        return measure(to_json_gateway, clients, served, seconds)


def time_calls(call: Act, seconds: float) -> list[float]:
    """Repeat a call with random values for `seconds`, and return the latency of each."""
    found, now = [], time.perf_counter()
    end = now + seconds
    while now < end:
        before = now
        call(os.urandom(SIZE))
        now = time.perf_counter()
        found.append(now - before)
    return found


def to_checkpoint(key: str, _: str, stack: contextlib.ExitStack) -> Act:
    mapping = stack.enter_context(stack.enter_context(ckpt.Handle(retry_for=TIMEOUT)).mapping("bench"))
    return lambda data: mapping.__setitem__(key, data)


def to_store(key: str, _: str, stack: contextlib.ExitStack) -> Act:
    store = stack.enter_context(libais.connect()).kv
    return lambda data: store.put(key, data)


def to_json_gateway(key: str, address: str, _: contextlib.ExitStack, timeout: float = TIMEOUT) -> Act:
    call = etcd_gateway(address, timeout)
    return lambda data: call("kv/put", key=encoded(key.encode()), value=encoded(data))


def encoded(data: bytes) -> str:
    """Encode a key or value in base64, as etcd's JSON gateway requires."""
    return base64.b64encode(data).decode()


def etcd_gateway(address: str, timeout: float = TIMEOUT) -> Callable[..., dict[str, Any]]:
    """Return a function that calls etcd's JSON gateway over one connection, or a new one after a timeout."""
    connection = http.client.HTTPConnection(address, ETCD_PORT, timeout=timeout)

    def call(path: str, **words: object) -> dict[str, Any]:
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(words))
            answer = connection.getresponse()
            text = answer.read()
        except TimeoutError:
            connection.close()
            raise
        if answer.status != http.HTTPStatus.OK:
            raise BenchError(f"etcd: {answer.status} {text!r}")
        found: dict[str, Any] = json.loads(text)
        return found

    return call
