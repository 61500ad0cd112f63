"""Measure the CPU time that everyday operations cost three servers and a Python client, on encrypted knet.

Redis is not encrypted, and has two replicas for which it does not wait.

* Events: a single caller publishes 100 events, for Redis in one pipeline, and then receives them. Concurrent
  callers publish 400 events singly, which the client then receives.
* Locks: each caller locks and releases names that were never used before.
* Dictionaries and puts are durable, and Redis syncs each write. Its dictionary is a hash. `update` overwrites
  500 keys, and `clear` deletes them.
* `aisctl kv list` prints 100,000 values of 100 bytes. Its time includes the start of the command.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.bench import call_costs, durable_jobs
from tests.bench.counts import Figures
from tests.bench.plan import OURS, PREVIOUS, REDIS, Goal
from tests.bench.systems import System

CLIENT = Path(__file__).with_name("everyday_client.py")
THREADS, ASYNCIO = "threads", "asyncio"
MANY = {THREADS: 16, ASYNCIO: 100}
"""The number of concurrent callers."""
SIZES = (100, 10_000)
LIST_SECONDS = 0.5
TITLES = {
    "events": "events",
    "lock": "locks on new names",
    "overwrite": "dictionary, an overwrite",
    "new_key": "dictionary, a new key",
    "update": "dictionary, `update`, for each key",
    "clear": "dictionary, `clear`, for each key",
    "put": "a plain `kv.put`",
    "put_ttl": "`kv.put(ttl=)` of an existing key",
    "list": "`aisctl kv list`, 100,000 keys of text",
    "list_binary": "`aisctl kv list`, 100,000 binary keys",
}


class Load(NamedTuple):
    """One run of the client."""

    operation: str
    style: str
    callers: int
    size: int

    @property
    def name(self) -> str:
        noun = "thread" if self.style == THREADS else "task"
        size = f", {self.size:,} bytes" if self.size else ""
        return f"{TITLES[self.operation]}, {self.callers} {noun}{'s' * (self.callers > 1)}{size}"

    @property
    def is_listing(self) -> bool:
        return self.operation.startswith("list")

    @property
    def is_only_a_base(self) -> bool:
        """True if the part `trips` compares this load with Redis. Other loads are compared with it."""
        return self.operation in ("overwrite", "put") and (self.style, self.callers) == (THREADS, 1)


class Comparison(NamedTuple):
    """The goal for the CPU time of a load, as a ratio to that of `load` on the system `kind`."""

    kind: str
    load: Load
    goal: Goal


def _loads() -> Iterator[Load]:
    """Yield the durable loads after the others, because they make Redis write to disk."""
    for style, many in MANY.items():
        yield from (Load("events", style, callers, size) for callers in (1, many) for size in SIZES)
        yield Load("lock", style, many, 0)
    for size in SIZES:
        for style, many in MANY.items():
            yield Load("overwrite", style, many, size)
            for operation in ("overwrite", "new_key", "put", "put_ttl", "update"):
                yield Load(operation, style, 1, size)
        yield Load("clear", THREADS, 1, size)  # it has no asyncio form
    # 100,000 values of the larger size exceed the store's limit.
    yield from (Load(operation, THREADS, 1, SIZES[0]) for operation in ("list", "list_binary"))


LOADS = tuple(_loads())


def comparison(load: Load) -> Comparison:
    """Return what a load is compared with. Without a goal of its own, it must not become slower."""
    kind, operation, ratio = PREVIOUS, load.operation, call_costs.PREVIOUS_GOAL.ratio
    match load.operation:
        case "events":
            kind, ratio = REDIS, 1.0
        case "new_key":
            kind, operation, ratio = OURS, "overwrite", 1.0
        case "clear":
            kind, operation, ratio = OURS, "update", 2.0
        case "put_ttl":
            kind, operation, ratio = OURS, "put", 1.3
    return Comparison(kind, load._replace(operation=operation), Goal(ratio, at_least=False))


def measure(load: Load, system: System, seconds: float) -> Figures:
    """Return the microseconds for an operation: all CPU time, the client's part, and the elapsed time."""
    if system.kind == REDIS and load.operation not in ("events", "lock"):
        durable_jobs.sync_each_write(system)
    arguments = [str(one) for one in (*load, *system.daemons)]
    return json.loads(call_costs.run_client(CLIENT, load.name, system, seconds, arguments))
