"""Uses one connection from many threads, greenlets or tasks, interrupts their calls, and checks the results.

Arguments: threads, greenlets or tasks; the rounds of each worker; a directory that all these programs share.
The workers are coroutines, so that they are written once.  With threads and greenlets, they never suspend.
"""

import sys

if sys.argv[1] == "greenlets":
    from gevent import monkey

    monkey.patch_all()

import asyncio
import contextlib
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import gevent

import libais
from libais import lck
from libais.kv import OutcomeUnknownError

STYLE, ROUNDS, DIRECTORY = sys.argv[1], int(sys.argv[2]), Path(sys.argv[3])
WORKERS = 4
TOTAL = WORKERS * ROUNDS
PATIENT = 60.0


class Threads:
    def __init__(self, cluster):
        self.cluster, self.interruptions = cluster, 0

    async def call(self, target, name, *arguments, **options):
        return getattr(target, name)(*arguments, **options)

    async def sleep(self, seconds):
        time.sleep(seconds)

    async def within(self, seconds, call):
        # The only write that is interrupted is the grant of a lease, which then has no keys.
        with contextlib.suppress(TimeoutError, OutcomeUnknownError), libais.timeout(seconds):
            return await call

    async def insist(self, *arguments, **options):
        """Repeat a call until it succeeds, and interrupt each attempt at a random time."""
        seconds = 0.002
        while True:
            limit = min(random.uniform(0, seconds), PATIENT)
            result = await self.within(limit, self.call(*arguments, **options))
            if result is not None:
                return result
            self.interruptions += 1
            seconds *= 2
            assert limit < PATIENT, f"{arguments} never succeeds"

    def run(self, workers):
        with ThreadPoolExecutor(len(workers)) as pool:
            for done in [pool.submit(self.complete, worker) for worker in workers]:
                done.result()

    def complete(self, worker):
        try:
            with contextlib.suppress(StopIteration):
                worker.send(None)
        except BaseException:
            sys.excepthook(*sys.exc_info())
            os._exit(1)  # the other workers would wait for this one


class Greenlets(Threads):
    async def within(self, seconds, call):
        with gevent.Timeout(seconds, False):
            return await call

    def run(self, workers):
        gevent.joinall([gevent.spawn(self.complete, worker) for worker in workers])


class Tasks(Threads):
    async def call(self, target, name, *arguments, **options):
        if target is self.cluster:
            return await getattr(libais.AsyncConnection(target), name)(*arguments, **options)
        return await getattr(target, f"a{name}")(*arguments, **options)

    async def sleep(self, seconds):
        await asyncio.sleep(seconds)

    async def within(self, seconds, call):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                return await call

    def run(self, workers):
        async def together():
            await asyncio.gather(*workers)

        asyncio.run(together())


async def locker(style, call):
    """The file exists only while a worker of one of the programs holds the lock."""
    inside, token = DIRECTORY / f"{call}.held", DIRECTORY / f"{call}.token"
    for _ in range(ROUNDS):
        lock = await style.insist(style.cluster, call, call)
        inside.touch(exist_ok=False)
        assert not token.exists() or int(token.read_text()) < lock.number
        token.write_text(str(lock.number))
        await style.sleep(0.001)
        inside.unlink()
        await style.call(lock, "release")


async def sender(style, queue, worker):
    for number in range(worker * ROUNDS, (worker + 1) * ROUNDS):
        await style.call(queue, "put", b"%d" % number)
        await style.sleep(random.uniform(0, 0.01))


async def receiver(style, queue, done):
    for _ in range(ROUNDS):
        job = await style.insist(queue, "get")
        assert job.deliveries == 1
        done.append(int(job.data))
        await style.call(job, "ack")


async def counter(style, store, key):
    for _ in range(ROUNDS):
        while True:
            entry = await style.insist(store, "get", key)
            if await style.call(store, "compare_and_swap", key, entry, b"%d" % (int(entry.value) + 1)):
                break


async def watcher(style, store, key, revision):
    watch = await style.insist(store, "watch", key, revision=revision)
    for number in range(TOTAL + 1):
        assert int((await style.insist(watch, "get")).entry.value) == number
    await style.call(watch, "close")


async def tenant(style, store, key):
    for _ in range(ROUNDS):
        lease = await style.insist(store, "lease", 2 * PATIENT)
        await style.call(store, "put", key, "", lease=lease)
        assert (await style.insist(store, "get", key)).lease == lease.id
        await style.call(lease, "revoke")
        assert await style.call(store, "get", key) is None


def main():
    losses, done, key = [], [], f"{STYLE}/count"
    with libais.connect(timeout=PATIENT, on_lost=losses.append) as cluster, lck.Handle() as locks:
        style = {"threads": Threads, "greenlets": Greenlets, "tasks": Tasks}[STYLE](cluster)
        store, queue = cluster.kv, cluster.queue(STYLE, ack_timeout=None, prefetch=WORKERS)
        first, workers = store.put(key, "0"), []
        for number in range(WORKERS):
            workers += locker(style, "lock"), locker(style, "leader")
            workers += sender(style, queue, number), receiver(style, queue, done)
            workers += counter(style, store, key), watcher(style, store, key, first)
            workers.append(tenant(style, store, f"{STYLE}/{number}"))
        style.run(workers)

        assert style.interruptions > 0
        assert not losses
        assert sorted(done) == list(range(TOTAL))
        assert int(store.get(key).value) == TOTAL
        # The connection is still open, so it would keep whatever an interrupted call has left behind.
        queue.put(b"last")
        last = cluster.queue(STYLE).get(PATIENT)
        assert last.data == b"last"
        last.ack()
        for name in "lock", "leader":
            cluster.lock(name, PATIENT).release()
        locks.exclusive(STYLE).release()  # its grant is ordered after the releases
        assert {taken.name for taken in locks.taken() if taken.pid == os.getpid()} <= {STYLE.encode()}
        assert not store._background._members


main()
