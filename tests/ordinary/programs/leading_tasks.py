"""Leads with a group of tasks, which never ask whether the program still leads."""

import asyncio

import world

import libais


async def candidate():
    async def plan(leadership):
        while True:
            await cluster.kv.aput("planner/node", str(world.node))
            await asyncio.to_thread(world.duty, leadership.number)

    async def run(leadership):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(plan(leadership))

    async with libais.aconnect() as cluster:
        world.ready()
        await cluster.lead("planner", run)
