"""Settles each job with `async with job:`, and logs failures."""

import logging

import world

import libais


async def shop():
    async with libais.aconnect() as cluster:
        texts = await cluster.queue("texts")
        async for number in world.arequests():
            await texts.aput(b"%d" % number)


async def worker():
    async with libais.aconnect() as cluster:
        texts = await cluster.queue("texts")
        world.ready()
        async for job in texts:
            try:
                async with job:
                    world.work(job.data)
            except Exception:
                logging.exception("the text was not sent")
