"""Reserves a seat with a ttl, and offers it again when the key expires. The cluster has no other work."""

import world

import libais


def booking():
    store = libais.connect().kv
    for number in world.requests():
        store.put(f"seats/{number}", "reserved", ttl=12)


def box_office():
    with libais.connect() as cluster, cluster.kv.watch("seats/", prefix=True) as watch:
        world.ready()
        for event in watch:
            if event.is_deletion:
                world.record("done", int(event.entry.key.removeprefix(b"seats/")))
