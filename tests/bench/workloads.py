"""The runs with Python or gRPC clients, or etcdctl, which compare aisexec with etcd, Redis and NATS."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.bench import (
    call_costs,
    check_perf,
    durable,
    durable_jobs,
    everyday,
    grpc_calls,
    library,
    others,
    pause,
)
from tests.bench.counts import Figures
from tests.bench.plan import CHECKS, ETCD, NATS, ON_KNET, PAUSE, PREVIOUS, REDIS, Effort, Part
from tests.bench.systems import System


class Workload(NamedTuple):
    """One run. A goal refers to the first of its `peers`. `measure` takes the system and the seconds."""

    part: Part
    name: str
    peers: tuple[str, ...]
    measure: Callable[[System, float], Figures]


def _many(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count > 1)}"


def _queue(senders: int) -> Workload:
    name = f"a queue, {_many(senders, 'sender')}"
    return Workload(Part.OTHERS, name, (REDIS, NATS), partial(others.measure_queue, senders))


def _locks(lockers: int) -> Workload:
    name = f"a lock each, {_many(lockers, 'program')}"
    return Workload(Part.OTHERS, name, (REDIS, ETCD), partial(others.measure_locks, lockers))


def _jobs(workers: int, batch: int) -> Workload:
    how = f"in batches of {batch}" if batch > 1 else "one at a time"
    name = f"acknowledged jobs, {_many(workers, 'worker')}, {how}"
    return Workload(Part.OTHERS, name, (REDIS, NATS), partial(others.measure_jobs, workers, batch))


def _call_cost(call: call_costs.Call) -> Workload:
    peers = tuple(dict.fromkeys((call.peer, PREVIOUS)))
    return Workload(Part.CALLS, call.name, peers, partial(call_costs.measure, call))


def _everyday(load: everyday.Load) -> Workload:
    peers = () if load.is_listing or load.is_only_a_base else (REDIS,)
    return Workload(Part.EVERYDAY, load.name, peers, partial(everyday.measure, load))


GRPC_WORKLOADS = tuple(
    Workload(Part.STORE, load.name, (ETCD,), partial(grpc_calls.measure, load)) for load in grpc_calls.LOADS
)
DURABLE_JOBS = Workload(Part.OTHERS, "durable jobs, one at a time", (), durable_jobs.measure)
WORKLOADS = (
    *(Workload(Part.CHECK, name, (ETCD,), partial(check_perf.measure, one)) for one, name in CHECKS.items()),
    *(
        Workload(part, f"{name}, {_many(clients, 'client')}", (ETCD,), partial(measure, clients))
        for part, name, measure in (
            (Part.DURABLE, "durable writes", partial(durable.measure, durable.to_checkpoint)),
            (Part.STORE, "store", partial(durable.measure, durable.to_store)),
            (Part.STORE, "gateway", durable.measure_gateway),
        )
        for clients in durable.CLIENTS
    ),
    *GRPC_WORKLOADS,
    Workload(Part.LIBRARY, library.ASYNCIO, (), library.measure_asyncio),
    Workload(Part.LIBRARY, library.PYTHON_STREAM, (), library.measure_stream),
    *map(_call_cost, call_costs.CALLS),
    *map(_everyday, everyday.LOADS),
    *map(_queue, others.SENDERS),
    *(_jobs(workers, batch) for workers, batch in others.JOBS),
    *map(_locks, others.LOCKERS),
    DURABLE_JOBS,
    Workload(Part.PAUSE, PAUSE, (ETCD,), pause.measure),
)


def selected(effort: Effort, part: Part) -> dict[str, list[Workload]]:
    """Return the selected runs of a part for each system. Single runs are compared only with one peer."""
    most = 0 if effort.alone else 1 if effort.named or effort.summary else None
    found: dict[str, list[Workload]] = {}
    for workload in WORKLOADS:
        if workload.part is part and effort.selects(part, workload.name):
            has_previous = any(workload.name == one.name for one in (*GRPC_WORKLOADS, DURABLE_JOBS))
            previous = (PREVIOUS,) if (has_previous or part is Part.EVERYDAY) and not effort.alone else ()
            has_knet = effort.transport == "knet" and part not in (Part.PAUSE, Part.EVERYDAY)
            on_knet = [ON_KNET[version] for version in effort.versions] if has_knet else []
            for kind in (*workload.peers[:most], *previous, *effort.versions, *on_knet):
                found.setdefault(kind, []).append(workload)
    return found
