"""Updates all users at once with `gather`, each under a lock of its own."""

import asyncio

import world

import libais


async def update(cluster, user):
    async with cluster.lock(f"user/{user}"):
        await asyncio.sleep(0.02)


async def updater():
    users = range(3000 if world.is_burst else 3)
    async with libais.aconnect() as cluster:
        async for _ in world.arequests():
            await asyncio.gather(*(update(cluster, user) for user in users))
