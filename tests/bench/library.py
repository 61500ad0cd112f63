"""Measure libais: its calls under asyncio, and the CPG throughput of a Python client.

One program alternates between 100 tasks that call `settings.aset` and 100 that call `kv.aput`, counts its
threads during a burst of 1,000 calls, and receives bursts of 5,000 messages with `get` and `aget`.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import threading
import time
from functools import partial

import libais
from libais import cpg
from tests.bench.clients import Client, together
from tests.bench.counts import Figures
from tests.bench.plan import NODES, SENDER, Goal
from tests.bench.systems import TIMEOUT, System

TASKS = 100
BURST = 1000
MESSAGES = 5000
TURNS = 3
VALUE = bytes(100)
MESSAGE = bytes(64)
WARMUP = 1.5
"""A ring is much slower in the first seconds after it has formed."""
WINDOW = 2000
"""The most messages that the Python sender has sent, but not received."""

ASYNCIO = "asyncio calls"
PYTHON_STREAM = "throughput, one sending, 64 bytes, Python client"
STREAM_GOAL = Goal(2.5)
STREAM_SHARE_GOAL = Goal(0.5)
"""The Python stream's rate as a ratio to corosync's with C clients, and to that of libais's C clients."""
WRITE_GOAL = Goal(0.7)
THREADS_GOAL = Goal(8, at_least=False)
RECEIVE_GOAL = Goal(2.0, at_least=False)


def measure_asyncio(system: System, seconds: float) -> Figures:
    """Return the rates of `aset` and `aput`, the threads in a burst, and the CPU time of `get` and `aget`."""
    client = Client(1, lambda *_: None, lambda _, seconds: asyncio.run(_asyncio_figures(seconds)))
    return together(system, [client], seconds)[0][0]


async def _asyncio_figures(seconds: float) -> Figures:
    async with libais.aconnect() as cluster:
        settings = await cluster.settings("asyncio")
        await settings.aupdate({f"key{number}": VALUE for number in range(BURST)})
        burst = [asyncio.create_task(settings.aset(f"key{number}", VALUE)) for number in range(BURST)]
        await asyncio.sleep(0)
        threads = threading.active_count()
        await asyncio.gather(*burst)

        group = await cluster.group("asyncio")
        await group.aget()
        measures = {
            "aset": partial(_write_rate, settings.aset, seconds / TURNS),
            "aput": partial(_write_rate, cluster.kv.aput, seconds / TURNS),
            "get": partial(_receive_cost, group, is_async=False),
            "aget": partial(_receive_cost, group, is_async=True),
        }
        turns = [{name: await measure() for name, measure in measures.items()} for _ in range(TURNS)]
    return {"threads": threads} | {name: statistics.median(one[name] for one in turns) for name in measures}


async def _write_rate(write, seconds: float) -> float:
    async def task(key: str) -> int:
        count = 0
        while time.monotonic() < began + seconds:
            await write(key, VALUE)
            count += 1
        return count

    began = time.monotonic()
    counts = await asyncio.gather(*(task(f"key{number}") for number in range(TASKS)))
    return sum(counts) / (time.monotonic() - began)


async def _receive_cost(group: libais.Group, *, is_async: bool) -> float:
    """Return the microseconds of CPU time for each message of a burst."""
    for _ in range(MESSAGES):
        group.send(MESSAGE)
    began = time.process_time()
    for _ in range(MESSAGES):
        _ = await group.aget() if is_async else group.get()
    return 1e6 * (time.process_time() - began) / MESSAGES


def measure_stream(system: System, seconds: float) -> Figures:
    """Return the messages per second that the slowest of the Python members receives from one of them."""

    def join(_address: str, stack: contextlib.ExitStack) -> cpg.Handle:
        handle = stack.enter_context(cpg.Handle(retry_for=TIMEOUT))
        handle.join("python")
        return handle

    clients = [Client(node, join, partial(_stream, node == SENDER)) for node in range(1, NODES + 1)]
    return {"rate": min(together(system, clients, seconds)[0])}


def _stream(is_sender: bool, handle: cpg.Handle, seconds: float) -> float:
    began = time.monotonic() + WARMUP
    counted = in_flight = 0
    while (now := time.monotonic()) < began + seconds:
        if is_sender:
            for _ in range(min(WINDOW - in_flight, 100)):
                handle.mcast_joined(MESSAGE)
                in_flight += 1
        received = 0
        for event in handle.events(0 if is_sender and in_flight < WINDOW else 0.001):
            received += isinstance(event, cpg.Deliver)
            if received == WINDOW // 2:
                break
        in_flight -= received
        counted += received if now >= began else 0
    return counted / seconds
