"""Publishes in a plain loop. The subscriber needs 0.1 ms for each event."""

import world

import libais


def publisher():
    with libais.connect() as cluster:
        ticks = cluster.events("ticks")
        for number in world.requests():
            ticks.publish(b"%100d" % number)


def subscriber():
    with libais.connect() as cluster:
        ticks = cluster.events("ticks")
        world.ready()
        for event in ticks:
            world.receive(event.data, cpu_seconds=0.0001)
