"""Repeats an everyday operation with libais or redis-py, and prints its figures as JSON.

    python everyday_client.py SECONDS libais|REDIS_ADDRESS OPERATION threads|asyncio CALLERS SIZE PID...

The PIDs are the servers'. It imports nothing of the tests, so that the previous release's Python can run it.
"""

import asyncio
import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

SECONDS = float(sys.argv[1])
LIBRARY, OPERATION, STYLE = sys.argv[2:5]
CALLERS, SIZE, *SERVERS = map(int, sys.argv[5:])

NAME = f"everyday{os.getpid()}"
VALUE = b"v" * SIZE
BURST = 100
"""The events that a single caller publishes before it receives them."""
SHARED_STEP = 400
"""The operations that concurrent callers share between two readings of the clocks."""
SINGLE_STEP = 10
KEYS = {f"key{number}": VALUE for number in range(500)}
LISTED_KEYS = 100_000
TTL = 60
TIMEOUT = 30
NEW_NAMES = map(f"{NAME}/{{}}".format, itertools.count())


class Work(NamedTuple):
    """`call` gets the caller's own key. Under asyncio, `call` and `receive` return awaitables."""

    call: Callable[[str], Any]
    receive: Callable[[], Any] | None = None
    """Follows a step, once for each operation."""
    operations: int = 1
    """The operations that one call does."""
    prepare: Callable[[], object] | None = None
    """Precedes each step, and is not measured."""

    @property
    def turns(self):
        """The calls of each caller in a step."""
        if CALLERS > 1:
            return SHARED_STEP // CALLERS
        if self.operations > 1 or OPERATION.startswith("list"):
            return 1
        return BURST if self.receive else SINGLE_STEP

    @property
    def count(self):
        return CALLERS * self.turns * self.operations


def of_libais(cluster):
    if OPERATION == "events":
        channel = cluster.events(NAME)
        return Work(lambda _: channel.publish(VALUE), lambda: channel.get(TIMEOUT))
    if OPERATION == "lock":
        return Work(lambda _: lock_and_release(cluster))
    if OPERATION.startswith("put"):
        options = {"ttl": TTL} if OPERATION == "put_ttl" else {}
        return Work(lambda key: cluster.kv.put(key, VALUE, **options))
    if OPERATION.startswith("list"):
        return listing(cluster)
    settings = cluster.settings(NAME, durable=True)
    return {
        "overwrite": Work(lambda key: settings.__setitem__(key, VALUE)),
        "new_key": Work(lambda _: settings.__setitem__(next(NEW_NAMES), VALUE)),
        "update": Work(lambda _: settings.update(KEYS), operations=len(KEYS)),
        "clear": Work(lambda _: settings.clear(), None, len(KEYS), lambda: settings.update(KEYS)),
    }[OPERATION]


async def of_async_libais(cluster):
    if OPERATION == "events":
        channel = await cluster.events(NAME)
        return Work(lambda _: channel.apublish(VALUE), lambda: channel.aget(TIMEOUT))
    if OPERATION == "lock":
        return Work(lambda _: alock_and_release(cluster))
    if OPERATION.startswith("put"):
        options = {"ttl": TTL} if OPERATION == "put_ttl" else {}
        return Work(lambda key: cluster.kv.aput(key, VALUE, **options))
    settings = await cluster.settings(NAME, durable=True)
    return {
        "overwrite": Work(lambda key: settings.aset(key, VALUE)),
        "new_key": Work(lambda _: settings.aset(next(NEW_NAMES), VALUE)),
        "update": Work(lambda _: settings.aupdate(KEYS), operations=len(KEYS)),
    }[OPERATION]


def listing(cluster):
    from libais import kv

    value = VALUE if OPERATION == "list" else bytes(range(256))[-SIZE:]
    for numbers in range(0, LISTED_KEYS, BURST):
        puts = [kv.Put(f"listed/{number:06}", value) for number in range(numbers, numbers + BURST)]
        cluster.kv.transaction([], puts)
    aisctl = "from aisexec_tools.aisctl.start import main; raise SystemExit(main())"
    words = [sys.executable, "-P", "-c", aisctl, "kv", "list", "listed/"]
    return Work(lambda _: subprocess.run(words, stdout=subprocess.DEVNULL, check=True))


def of_redis(client, subscriber):
    """Serve both of redis-py's clients, whose calls have the same names."""

    def publish_burst(_key):
        pipeline = client.pipeline(transaction=False)
        for _ in range(BURST):
            pipeline.publish(NAME, VALUE)
        return pipeline.execute()

    def receive():
        return subscriber.get_message(timeout=TIMEOUT)

    def update(_key=None):
        return client.hset(NAME, mapping=KEYS)

    if OPERATION == "events" and CALLERS == 1:
        return Work(publish_burst, receive, BURST)
    lock = lock_and_release if STYLE == "threads" else alock_and_release
    return {
        "events": Work(lambda _: client.publish(NAME, VALUE), receive),
        "lock": Work(lambda _: lock(client)),
        "overwrite": Work(lambda key: client.hset(NAME, key, VALUE)),
        "new_key": Work(lambda _: client.hset(NAME, next(NEW_NAMES), VALUE)),
        "update": Work(update, operations=len(KEYS)),
        "clear": Work(lambda _: client.delete(NAME), None, len(KEYS), update),
        "put": Work(lambda key: client.set(key, VALUE)),
        "put_ttl": Work(lambda key: client.set(key, VALUE, ex=TTL)),
    }[OPERATION]


def lock_and_release(client):
    with client.lock(next(NEW_NAMES), timeout=TIMEOUT):
        pass


async def alock_and_release(client):
    async with client.lock(next(NEW_NAMES), timeout=TIMEOUT):
        pass


def clocks():
    """Return the seconds of CPU time of the servers and of this client, and the monotonic time."""
    # This is clock_getcpuclockid(3). The ticks in /proc are too coarse for a step.
    servers = sum(time.clock_gettime(~pid << 3 | 2) for pid in SERVERS)
    times = os.times()
    return servers, time.process_time() + times.children_user + times.children_system, time.monotonic()


def measure(work, step):
    if work.prepare is None:
        step()  # opens the connections, and creates the keys that are overwritten
    totals, count = [0.0, 0.0, 0.0], 0
    end = time.monotonic() + SECONDS
    while not count or time.monotonic() < end:
        if work.prepare:
            work.prepare()
        before = clocks()
        step()
        totals = [total + late - early for total, early, late in zip(totals, before, clocks(), strict=True)]
        count += work.count
    servers, client, elapsed = (1e6 * total / count for total in totals)
    return {"cpu": servers + client, "client": client, "elapsed": elapsed}


def with_threads(work):
    def caller(number):
        for _ in range(work.turns):
            work.call(f"{NAME}-{number}")

    def step():
        list((pool.map if CALLERS > 1 else map)(caller, range(CALLERS)))
        for _ in range(work.count if work.receive else 0):
            assert work.receive() is not None

    with ThreadPoolExecutor(CALLERS) as pool:
        return measure(work, step)


def with_tasks(work, run):
    async def caller(number):
        for _ in range(work.turns):
            await work.call(f"{NAME}-{number}")

    async def step():
        await asyncio.gather(*map(caller, range(CALLERS)))
        for _ in range(work.count if work.receive else 0):
            assert await work.receive() is not None

    return measure(work, lambda: run(step()))


def measure_libais(run):
    import libais

    async def connect():
        return await libais.aconnect(timeout=TIMEOUT)

    if STYLE == "threads":
        with libais.connect(timeout=TIMEOUT) as cluster:
            return with_threads(of_libais(cluster))
    with run(connect()) as cluster:
        return with_tasks(run(of_async_libais(cluster)), run)


def measure_redis(run):
    import redis.asyncio

    assert redis.utils.HIREDIS_AVAILABLE, "install the Python module hiredis"
    module, finish = (redis, lambda result: result) if STYLE == "threads" else (redis.asyncio, run)
    client = module.Redis(host=LIBRARY, max_connections=CALLERS + 1)
    subscriber = client.pubsub()
    finish(subscriber.subscribe(NAME))
    finish(subscriber.get_message(timeout=TIMEOUT))  # the confirmation
    work = of_redis(client, subscriber)
    return with_threads(work) if STYLE == "threads" else with_tasks(work, run)


if __name__ == "__main__":
    with asyncio.Runner() as runner:
        print(json.dumps((measure_libais if LIBRARY == "libais" else measure_redis)(runner.run)))
