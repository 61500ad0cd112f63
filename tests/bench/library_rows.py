"""Build the report's rows for the client library, and for the fixed cost of the store."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec_tools.bench.figures import Spread
from tests.bench import call_costs, everyday, idle_patroni, library
from tests.bench.durable_jobs import FSYNC_GOAL
from tests.bench.plan import (
    GRPC_CPU_GOAL,
    GRPC_SPREAD_GOAL,
    LIBAIS,
    NODES,
    OURS,
    PREVIOUS,
    REDIS,
    STOCK,
    Goal,
    Part,
    points,
)
from tests.bench.rounds import Measured
from tests.bench.rows import Row
from tests.bench.workloads import DURABLE_JOBS, GRPC_WORKLOADS


def asyncio_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare asyncio calls with their counterparts."""

    def figure(name: str) -> Spread | None:
        return measured.spread(OURS, NODES, Part.LIBRARY, library.ASYNCIO, name)

    if (threads := figure("threads")) is None:
        return
    name = f"`settings.aset` with {library.TASKS} tasks, against `kv.aput`"
    yield Row(name, "per second", figure("aput"), figure("aset"), library.WRITE_GOAL)
    name = f"threads with {library.BURST:,} calls in flight, against the main thread"
    yield Row(name, "threads", Spread((1,)), threads, library.THREADS_GOAL)
    name = "CPU time of `group.aget`, against `get`"
    yield Row(name, "us", figure("get"), figure("aget"), library.RECEIVE_GOAL)


def stream_rows(measured: Measured) -> Iterator[Row]:
    """Yield the CPG throughput of aisexec with each library, compared with corosync and its libcpg."""
    (point,) = points(Part.LIBRARY)
    base = measured.spread(STOCK, NODES, Part.LIBRARY, point.name, "rate")
    for client, kind, run in (
        ("C with corosync's libcpg", OURS, point.name),
        ("C with libais", LIBAIS, point.name),
        ("Python with libais", OURS, library.PYTHON_STREAM),
    ):
        ours = measured.spread(kind, NODES, Part.LIBRARY, run, "rate")
        if base is not None and ours is not None:
            yield Row(f"{point.name}, {client}", "msg/s", base, ours)


def call_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare Python clients with C clients, the previous release and redis-py."""
    (point,) = points(Part.LIBRARY)
    ours = measured.spread(OURS, NODES, Part.LIBRARY, library.PYTHON_STREAM, "rate")
    for peer, goal in ((LIBAIS, library.STREAM_SHARE_GOAL), (STOCK, library.STREAM_GOAL)):
        base = measured.spread(peer, NODES, Part.LIBRARY, point.name, "rate")
        if base is not None and ours is not None:
            yield Row(f"a stream of 64 bytes, against C clients of {peer}", "msg/s", base, ours, goal)
    for call in call_costs.CALLS:
        run = NODES, Part.CALLS, call.name, "value"
        base, ours, previous = (measured.spread(kind, *run) for kind in (call.peer, OURS, PREVIOUS))
        if base is not None and ours is not None:
            yield Row(f"{call.name}, against {call.peer}", call.unit, base, ours, call.goal, previous)


def everyday_rows(measured: Measured) -> Iterator[Row]:
    """Yield the CPU time of each everyday operation against its goal, and against Redis."""

    def cpu(kind: str, load: everyday.Load) -> Spread | None:
        return measured.spread(kind, NODES, Part.EVERYDAY, load.name, "cpu")

    for load in everyday.LOADS:
        if (ours := cpu(OURS, load)) is None:
            continue
        kind, other, goal = everyday.comparison(load)
        previous = cpu(PREVIOUS, load)
        if load.is_listing:
            limit = Spread((1e6 * everyday.LIST_SECONDS,))
            yield Row(f"{load.name}, against its goal", "us", limit, ours, Goal(1.0, False), previous)
        elif (base := cpu(kind, other)) is not None:
            against = everyday.TITLES[other.operation] if kind == OURS else kind
            yield Row(f"{load.name}, against {against}", "us", base, ours, goal, previous)
        if kind != REDIS and (base := cpu(REDIS, load)) is not None:
            yield Row(f"{load.name}, against {REDIS}", "us", base, ours, None, previous)


def durable_job_rows(measured: Measured) -> Iterator[Row]:
    """Yield the fsyncs of single durable jobs against the previous release."""
    run = NODES, DURABLE_JOBS.part, DURABLE_JOBS.name
    base, ours = (measured.spread(kind, *run, "fsyncs") for kind in (PREVIOUS, OURS))
    if base is not None and ours is not None:
        name = f"fsyncs of a node, against the {PREVIOUS} (goal: fsyncs)"
        yield Row(name, "per job", base, ours, FSYNC_GOAL, fixed_ratio=ours.median)


def fixed_cost_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare CPU times with the previous release."""
    runs = [(one.name, "CPU µs/call", NODES, one.part, "all_cpu") for one in GRPC_WORKLOADS]
    goals = {name: GRPC_CPU_GOAL for name, *_ in runs if "256" not in name}
    runs.append((idle_patroni.NAME, "% of a core", 2, Part.PATRONI, "percent"))
    goals[idle_patroni.NAME] = idle_patroni.GOAL
    for name, unit, nodes, part, figure in runs:
        base, ours = (measured.spread(kind, nodes, part, name, figure) for kind in (PREVIOUS, OURS))
        if base is not None and ours is not None:
            yield Row(name, unit, base, ours, goals.get(name))


def slowest_cluster_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare the slowest round with the median. Each round has a fresh cluster."""
    for part, name, *_ in GRPC_WORKLOADS:
        rates = measured.spread(OURS, NODES, part, name, "rate")
        if rates is not None and len(rates.values) > 1:
            yield Row(name, "calls/s", rates, Spread((min(rates.values),)), GRPC_SPREAD_GOAL)
