"""Adds to a total under a lock, in a coroutine with a time limit."""

import asyncio

import world

import libais


async def add(account):
    total = int(await account.aget("total", b"0"))
    amount = await asyncio.to_thread(world.look_up)
    await account.aset("total", b"%d" % (total + amount))


async def cashier():
    async with libais.aconnect() as cluster:
        account = await cluster.settings("account")
        async for _ in world.arequests():
            async with cluster.lock("account"):
                await asyncio.wait_for(add(account), 60)


def auditor():
    account = libais.connect().settings("account")
    for _ in world.afterwards():
        world.show(int(account.get("total", b"0")))
