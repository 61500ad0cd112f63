"""Runs a scheduler on one node with `cluster.lead`."""

import world

import libais


def candidate():
    def schedule(leadership):
        while leadership.held:
            cluster.kv.put("scheduler/node", str(world.node))
            world.duty(leadership.number)

    with libais.connect() as cluster:
        world.ready()
        cluster.lead("scheduler", schedule)
