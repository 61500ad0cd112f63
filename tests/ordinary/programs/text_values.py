"""Passes text wherever redis-py accepts it."""

import world

import libais


def shop():
    with libais.connect() as cluster:
        profiles = cluster.settings("profiles")
        signups = cluster.events("signups")
        greetings = cluster.queue("greetings")
        for number in world.requests():
            profiles[str(number)] = "new"
            signups.publish(str(number))
            greetings.put(str(number))


def worker():
    greetings = libais.connect().queue("greetings")
    world.ready()
    for job in greetings:
        world.receive(job.data)
        job.ack()
