"""Claims as many shards as its connection may lock, each in a task of its own."""

import asyncio
import contextlib

import world

import libais


async def claim(cluster, shard):
    with contextlib.suppress(libais.errors.NoResourcesError):
        return await cluster.lock(f"shard/{shard}", timeout=3)


async def claimer():
    shards = range(1100 if world.is_burst else 3)
    async with libais.aconnect() as cluster:
        async for number in world.arequests():
            locks = await asyncio.gather(*(claim(cluster, shard) for shard in shards))
            world.receive(number)
            for lock in filter(None, locks):
                await lock.arelease()
