"""The clients that measure acknowledged jobs: work queues, Redis Streams and NATS JetStream.

Each function returns a call that sends a list of jobs, or one that takes up to `batch` jobs and acknowledges
them. Both wait for the server's answer. An acknowledged job is deleted in all three systems.

The sender and the workers run at the same time, and the figure counts acknowledged jobs. The work queue is
not durable, Redis has a consumer group, and JetStream has three replicas in memory.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from libais import msg
from tests.bench.plan import NODES
from tests.bench.systems import NATS_PORT, REDIS_PORT

ANSWER_TIME = 5.0
"""Request timeout in seconds. NATS does not respond until it has elected a leader."""
IDLE_TIME = 0.5
"""Seconds for which a worker waits for a job."""

Client = Callable[..., object]


def of_aisexec(
    role: str, name: str, batch: int, _: str, stack: contextlib.ExitStack, *, durable: bool = False
) -> Client:
    handle = stack.enter_context(msg.Handle())
    queue = handle.work_queue(name, durable=durable, prefetch=batch)
    handle.purge(name)
    if role == "put":
        return queue.put_many

    def work() -> list[bytes]:
        try:
            jobs = [queue.get(IDLE_TIME)]
        except msg.EmptyError:
            return []
        jobs += [queue.get() for _ in range(queue.prefetched)]
        queue.ack_many(jobs)
        return [job.data for job in jobs]

    return work


def of_redis(role: str, name: str, batch: int, address: str, stack: contextlib.ExitStack) -> Client:
    import redis

    client = stack.enter_context(redis.Redis(address, REDIS_PORT, protocol=2))
    with contextlib.suppress(redis.ResponseError):  # another client has created it
        client.xgroup_create(name, "workers", mkstream=True)

    def put(jobs: Sequence[bytes]) -> None:
        target = client.pipeline(transaction=False) if batch > 1 else client
        for job in jobs:
            target.xadd(name, {"data": job})
        if target is not client:
            target.execute()

    consumer = str(client.client_id())

    def work() -> list[bytes]:
        found = client.xreadgroup("workers", consumer, {name: ">"}, batch, int(1000 * IDLE_TIME))
        jobs = dict(found[0][1]) if found else {}
        if jobs:
            client.pipeline(transaction=False).xack(name, "workers", *jobs).xdel(name, *jobs).execute()
        return [job[b"data"] for job in jobs.values()]

    return put if role == "put" else work


def of_nats(role: str, name: str, batch: int, address: str, stack: contextlib.ExitStack) -> Client:
    import nats

    run = stack.enter_context(asyncio.Runner()).run
    stream = run(nats.connect(f"nats://{address}:{NATS_PORT}")).jetstream(timeout=ANSWER_TIME)
    how = {"subjects": [name], "num_replicas": NODES, "storage": "memory", "retention": "workqueue"}
    run(stream.add_stream(name=name, **how))

    async def put(jobs: Sequence[bytes]) -> None:
        await asyncio.gather(*(stream.publish(name, job) for job in jobs))

    if role == "put":
        return lambda jobs: run(put(jobs))
    consumer = run(stream.pull_subscribe(name, durable="workers"))

    async def work() -> list[bytes]:
        try:
            jobs = await consumer.fetch(batch, timeout=IDLE_TIME)
        except TimeoutError:
            return []
        for job in jobs[:-1]:
            await job.ack()
        await jobs[-1].ack_sync(ANSWER_TIME)
        return [job.data for job in jobs]

    return lambda: run(work())
