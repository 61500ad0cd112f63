"""Serves a queue with four asyncio tasks."""

import asyncio

import world

import libais


async def shop():
    async with libais.aconnect() as cluster:
        feeds = await cluster.queue("feeds")
        async for number in world.arequests():
            await feeds.aput(b"%d" % number)


async def handle(job):
    await asyncio.sleep(0.01)
    world.work(job.data)


async def worker():
    async with libais.aconnect() as cluster:
        feeds = await cluster.queue("feeds")
        world.ready()
        await feeds.aserve(handle, threads=4)
