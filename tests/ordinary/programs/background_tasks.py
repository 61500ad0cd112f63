"""A leader writes through two tasks. It has started one before its term, and one under an earlier lock."""

import asyncio
import contextlib

import world

import libais


async def store(cluster, numbers):
    while True:
        number = await numbers.get()
        try:
            await cluster.kv.aput("background/last", str(number))
        except libais.kv.OutcomeUnknownError:
            world.alert(number)
        except libais.LockLostError as error:
            raise RuntimeError("this task needs no lock") from error
        world.record("done", number)
        numbers.task_done()


async def server():
    numbers = asyncio.Queue()
    async with libais.aconnect(timeout=None) as cluster, asyncio.TaskGroup() as group:
        tasks = [group.create_task(store(cluster, numbers))]
        async with cluster.lock("background/start"):
            tasks.append(group.create_task(store(cluster, numbers)))
        with contextlib.suppress(libais.LockLostError):
            async with cluster.leader("background"):
                async for number in world.arequests():
                    numbers.put_nowait(number)
                await numbers.join()
        for task in tasks:
            task.cancel()
