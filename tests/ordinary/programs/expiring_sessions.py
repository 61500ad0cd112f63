"""Stores sessions as with SETEX, and logs the user out when one expires."""

import world

import libais


def login():
    store = libais.connect().kv
    for number in world.requests():
        store.put(f"sessions/{number}", "logged in", ttl=6)


def logout():
    with libais.connect() as cluster, cluster.kv.watch("sessions/", prefix=True) as watch:
        world.ready()
        for event in watch:
            if event.is_deletion:
                world.record("done", int(event.entry.key.removeprefix(b"sessions/")))
