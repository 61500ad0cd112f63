"""Starts an asyncio task for each job."""

import asyncio

import world

import libais


async def shop():
    async with libais.aconnect() as cluster:
        pages = await cluster.queue("pages")
        async for number in world.arequests():
            await pages.aput(b"%d" % number)


async def handle(job):
    await asyncio.to_thread(world.work, job.data)
    await job.aack()


async def worker():
    tasks = set()
    async with libais.aconnect() as cluster:
        pages = await cluster.queue("pages")
        world.ready()
        async for job in pages:
            task = asyncio.create_task(handle(job))
            tasks.add(task)
            task.add_done_callback(tasks.discard)
