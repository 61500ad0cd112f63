"""Measures a frequent call of libais or redis-py, and prints the figure.

    python call_costs_client.py SECONDS libais|REDIS_ADDRESS FUNCTION

It imports nothing of the tests, so that the previous release's Python can run it. A function returns this
process's microseconds of CPU time for a call, or, if its name ends in `rate`, the calls per second.
"""

import asyncio
import contextlib
import inspect
import sys
import time

TASKS = 100
BURST = 2000
BATCH = 50
MESSAGE = bytes(64)
VALUE = bytes(100)
SECONDS = float(sys.argv[1])


def cost(call, count=BATCH, *, before=None, after=None):
    """Time batches of a call. `before` and `after` run once for each call, and are not timed."""
    times = []
    end = time.monotonic() + SECONDS
    while len(times) < 2 or time.monotonic() < end:
        for step in filter(None, (before, call, after)):
            began = time.process_time()
            for _ in range(count):
                step()
            if step is call:
                times.append(time.process_time() - began)
    return 1e6 * sum(times[1:]) / len(times[1:]) / count  # the first batch opens connections


async def repeat(call, *arguments):
    count = 0
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        await call(*arguments)
        count += 1
    return count


async def async_cost(call):
    await call()
    began = time.process_time()
    count = await repeat(call)
    return 1e6 * (time.process_time() - began) / count


async def rate(call):
    keys = [f"key{number}" for number in range(TASKS)]
    await asyncio.gather(*map(call, keys))
    began = time.monotonic()
    counts = await asyncio.gather(*(repeat(call, key) for key in keys))
    return sum(counts) / (time.monotonic() - began)


async def lock_cost(client):
    async def lock_and_release():
        async with client.lock("lock", timeout=10):
            pass

    return await async_cost(lock_and_release)


class OfLibais:
    def __init__(self):
        import libais

        self.connect = libais.connect
        self.aconnect = libais.aconnect

    def group_get(self, cluster):
        group = cluster.group("get")
        group.get()
        return cost(group.get, BURST, before=lambda: group.send(MESSAGE))

    def group_send(self, cluster):
        group = cluster.group("send")
        group.get()
        return cost(lambda: group.send(MESSAGE), BURST, after=group.get)

    def checkpoint_read(self, cluster):
        from libais import ckpt

        with ckpt.Handle() as handle:
            checkpoint = handle.open("read", ckpt.Attributes(max_section_size=len(VALUE)))
            checkpoint.section_overwrite(b"", VALUE)
            return cost(checkpoint.read)

    def queue_put(self, cluster):
        queue = cluster.queue("put", durable=False)
        return cost(lambda: queue.put(VALUE))

    def job(self, cluster):
        queue = cluster.queue("job", durable=False)
        return cost(lambda: queue.get().ack(), before=lambda: queue.put(VALUE))

    async def lock(self, cluster):
        return await lock_cost(cluster)

    async def store_rate(self, cluster):
        return await rate(lambda key: cluster.kv.aput(key, VALUE))

    async def queue_rate(self, cluster):
        queue = await cluster.queue("rate", durable=False)
        return await rate(lambda key: queue.aput(VALUE))

    async def awaited_job(self, cluster):
        queue = await cluster.queue("awaited", durable=False)
        done = asyncio.Semaphore(0)

        async def work():
            while True:
                await (await queue.aget()).aack()
                done.release()

        async def put_and_wait():
            await queue.aput(VALUE)
            await done.acquire()

        workers = asyncio.gather(*(work() for _ in range(TASKS)))
        try:
            return await async_cost(put_and_wait)
        finally:
            workers.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await workers


class OfRedis:
    def __init__(self, address):
        import redis.asyncio

        assert redis.utils.HIREDIS_AVAILABLE, "install the Python module hiredis"
        self.connect = lambda: redis.Redis(address)
        self.aconnect = lambda: redis.asyncio.Redis(host=address, max_connections=2 * TASKS)

    def queue_put(self, client):
        return cost(lambda: client.rpush("put", VALUE))

    def job(self, client):
        def take_and_acknowledge():
            client.lrem("taken", 1, client.blmove("job", "taken", 1))

        return cost(take_and_acknowledge, before=lambda: client.rpush("job", VALUE))

    async def lock(self, client):
        return await lock_cost(client)

    async def store_rate(self, client):
        return await rate(lambda key: client.set(key, VALUE))

    async def queue_rate(self, client):
        return await rate(lambda key: client.rpush("rate", VALUE))


def measure(library, name):
    function = getattr(library, name)

    async def run():
        async with library.aconnect() as connection:
            return await function(connection)

    if inspect.iscoroutinefunction(function):
        return asyncio.run(run())
    with library.connect() as connection:
        return function(connection)


if __name__ == "__main__":
    chosen = OfLibais() if sys.argv[2] == "libais" else OfRedis(sys.argv[2])
    print(measure(chosen, sys.argv[3]))
