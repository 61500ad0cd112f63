"""Calls blocking code with `to_thread` while a task holds the lock."""

import asyncio

import world

import libais


def add(store):
    entry = store.get("stock/total")
    total = int(entry.value) if entry else 0
    store.put("stock/total", str(total + world.look_up()))


async def cashier():
    async with libais.aconnect() as cluster:
        async for _ in world.arequests():
            async with cluster.lock("stock"):
                await asyncio.to_thread(add, cluster.kv)


def auditor():
    store = libais.connect().kv
    for _ in world.afterwards():
        entry = store.get("stock/total")
        world.show(int(entry.value) if entry else 0)
