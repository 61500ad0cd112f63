"""Applies each change of the configuration, from an asyncio watch."""

import world

import libais


async def administrator():
    async with libais.aconnect() as cluster:
        async for number in world.arequests():
            await cluster.kv.aput("config/version", str(number))


async def server():
    async with libais.aconnect() as cluster, cluster.kv.awatch("config/", prefix=True) as watch:
        world.ready()
        async for event in watch:
            world.receive(event.entry.value)
