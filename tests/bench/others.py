"""Compare queues and locks with Redis, NATS JetStream and etcd. Only etcd writes to disk.

Redis has a primary and two connected replicas. Senders wait for each acknowledgement, and one reader fetches
up to 100 messages at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import Callable, Sequence
from functools import partial

from libais import lck, msg
from libais.errors import NotExistError, QueueFullError
from tests.bench import jobs
from tests.bench.clients import Client, together
from tests.bench.counts import Figures, per_operation
from tests.bench.durable import encoded, etcd_gateway
from tests.bench.jobs import ANSWER_TIME
from tests.bench.plan import ETCD, NATS, NODES, OURS, REDIS
from tests.bench.systems import NATS_PORT, REDIS_PORT, TIMEOUT, System

SENDERS = LOCKERS = (1, 16)
SIZE = 100
QUEUE = "bench"
BATCH = 100
"""Maximum number of messages that a reader fetches at once."""
JOBS = ((1, 1), (1, BATCH), (4, 1), (4, BATCH))
"""The number of workers and the size of the batches in each measurement of acknowledged jobs."""
LEASE = 10
"""Expiry of a Redis lock in seconds."""
UNITS = {
    "rate": "per second",
    "age": "ms from sending to reading",
    "slowest": "slowest sender, relative to the mean",
}


def measure_queue(senders: int, system: System, seconds: float) -> Figures:
    """Measure the messages that one reader gets."""
    reader, sender = (partial(CLIENTS[system.kind], role, QUEUE) for role in ("read", "send"))
    sending = [Client(number % (NODES - 1) + 1, sender, send) for number in range(senders)]
    (got, *sent), totals = together(system, [Client(NODES, reader, read), *sending], seconds)
    figures = _rate([got], totals, seconds) | {"age": got["age"]}
    if senders > 1:
        each = [one["count"] for one in sent]
        figures["slowest"] = min(each) / max(1.0, statistics.mean(each))
    return figures


def measure_jobs(workers: int, batch: int, system: System, seconds: float) -> Figures:
    """Measure the jobs of one sender that workers acknowledge."""
    name = f"jobs{workers}x{batch}"
    sender, worker = (partial(JOB_CLIENTS[system.kind], role, name, batch) for role in ("put", "work"))
    working = [Client(NODES - number % NODES, worker, work) for number in range(workers)]
    (_, *done), totals = together(system, [Client(1, sender, partial(put, batch)), *working], seconds)
    return _rate(done, totals, seconds)


def measure_locks(lockers: int, system: System, seconds: float) -> Figures:
    """Measure the cycles of programs that each lock and unlock their own name."""
    connect = partial(CLIENTS[system.kind], "lock")
    clients = [Client(one % NODES + 1, partial(connect, f"lock{one}"), repeat) for one in range(lockers)]
    return _rate(*together(system, clients, seconds), seconds)


def _rate(results: Sequence[Figures], totals: Figures, seconds: float) -> Figures:
    count = sum(each["count"] for each in results)
    return {"rate": count / seconds} | per_operation(totals, count)


# The client processes.


def send(act: Callable[[bytes], object], seconds: float) -> dict[str, float]:
    """Send timestamped messages one at a time for `seconds`, and return their count."""
    count, end = 0, time.monotonic() + seconds
    while (now := time.monotonic()) < end:
        act(f"{now:.6f}".encode().ljust(SIZE))
        count += 1
    return {"count": count}


def read(act: Callable[[], Sequence[bytes]], seconds: float) -> dict[str, float]:
    """Read for `seconds`. Return the count and the median age in milliseconds of the last 1000 messages."""
    count, ages, end = 0, [0.0], time.monotonic() + seconds
    while time.monotonic() < end:
        messages, now = act(), time.monotonic()
        count += len(messages)
        ages = [*ages, *(now - float(message) for message in messages)][-1000:]
    return {"count": count, "age": 1000 * statistics.median(ages)}


def put(batch: int, act: Callable[[Sequence[bytes]], object], seconds: float) -> dict[str, float]:
    """Send jobs in batches for `seconds`, and return their count."""
    some = [bytes(SIZE)] * batch
    return {"count": batch * repeat(lambda: act(some), seconds)["count"]}


def work(act: Callable[[], Sequence[bytes]], seconds: float) -> dict[str, float]:
    """Take and acknowledge jobs for `seconds`, and return their count."""
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        count += len(act())
    return {"count": count}


def repeat(act: Callable[[], object], seconds: float) -> dict[str, float]:
    """Repeat a call for `seconds`, and return the count."""
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        act()
        count += 1
    return {"count": count}


def _own(role: str, name: str, _: str, stack: contextlib.ExitStack) -> Callable[..., object]:
    if role == "lock":
        locks = stack.enter_context(lck.Handle())
        return lambda: locks.exclusive(name).release()
    messages = stack.enter_context(msg.Handle())
    if role == "send":

        def put(data: bytes) -> None:
            while True:
                with contextlib.suppress(NotExistError, QueueFullError):
                    return messages.send(QUEUE, data)
                time.sleep(0.001)

        return put
    queue = stack.enter_context(messages.open(QUEUE, create=True, empty=True))

    def take() -> list[bytes]:
        with contextlib.suppress(msg.EmptyError):
            return [message.data for message in queue.get_many(BATCH, 1.0)]
        return []

    return take


def _of_redis(role: str, name: str, address: str, stack: contextlib.ExitStack) -> Callable[..., object]:
    import redis

    client = stack.enter_context(redis.Redis(address, REDIS_PORT))
    client.ping()
    if role == "lock":

        def pair() -> None:
            with client.lock(name, timeout=LEASE):
                pass

        return pair
    if role == "send":
        return lambda data: client.rpush(QUEUE, data)
    client.delete(QUEUE)

    def take() -> list[bytes]:
        found = client.blmpop(1, 1, QUEUE, direction="LEFT", count=BATCH)
        return found[1] if found else []

    return take


def _of_nats(role: str, _: str, address: str, stack: contextlib.ExitStack) -> Callable[..., object]:
    import nats
    from nats.errors import TimeoutError as NothingThere

    run = stack.enter_context(asyncio.Runner()).run
    client = run(nats.connect(f"nats://{address}:{NATS_PORT}"))
    stream = client.jetstream(timeout=ANSWER_TIME)
    how = {"subjects": [QUEUE], "num_replicas": NODES, "storage": "memory", "retention": "workqueue"}
    run(stream.add_stream(name=QUEUE, **how))
    if role == "send":
        return lambda data: run(stream.publish(QUEUE, data))
    run(stream.purge_stream(QUEUE))
    messages = run(stream.pull_subscribe(QUEUE, durable="reader"))

    async def take() -> list[bytes]:
        try:
            found = await messages.fetch(BATCH, timeout=1)
        except NothingThere:
            return []
        for message in found:
            await message.ack()
        return [message.data for message in found]

    return lambda: run(take())


def _of_etcd(_: str, name: str, address: str, __: contextlib.ExitStack) -> Callable[..., object]:
    call = etcd_gateway(address)
    lease = call("lease/grant", TTL=int(TIMEOUT))["ID"]
    lock_name = encoded(name.encode())
    return lambda: call("lock/unlock", key=call("lock/lock", name=lock_name, lease=lease)["key"])


CLIENTS = {OURS: _own, REDIS: _of_redis, NATS: _of_nats, ETCD: _of_etcd}
JOB_CLIENTS = {OURS: jobs.of_aisexec, REDIS: jobs.of_redis, NATS: jobs.of_nats}
