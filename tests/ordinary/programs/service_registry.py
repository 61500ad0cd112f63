"""Registers a server under a lease, and registers again after it has lost the lease."""

import world

import libais


def server():
    with libais.connect() as cluster:
        world.ready()
        while True:
            with cluster.kv.lease(10) as lease:
                cluster.kv.put(f"servers/{world.node}", "up", lease=lease)
                lease.wait_lost()


def balancer():
    store = libais.connect().kv
    for _ in world.afterwards():
        world.show([int(entry.key.removeprefix(b"servers/")) for entry in store.list("servers/").entries])
