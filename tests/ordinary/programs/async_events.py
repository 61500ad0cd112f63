"""Publishes and subscribes with asyncio, by pattern."""

import world

import libais


async def publisher():
    async with libais.aconnect() as cluster:
        news = await cluster.events("news")
        async for number in world.arequests():
            await news.apublish(b"%d" % number, "sport/tennis")


async def subscriber():
    async with libais.aconnect() as cluster:
        news = await cluster.events("news", "sport/*")
        world.ready()
        async for event in news:
            world.receive(event.data)
