"""Refreshes a key with a short ttl as a heartbeat. A monitor reports a server whose key has expired."""

import world

import libais


def server():
    store = libais.connect().kv
    for _ in world.requests():
        store.put(f"alive/{world.node}", "yes", ttl=3)


def monitor():
    with libais.connect() as cluster, cluster.kv.watch("alive/", prefix=True) as watch:
        world.ready()
        for event in watch:
            if event.is_deletion:
                world.record("expired", int(event.entry.key.removeprefix(b"alive/")))
