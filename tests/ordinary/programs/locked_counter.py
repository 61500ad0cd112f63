"""Adds to a total under a lock, as with redis-py's `Lock`."""

import world

import libais


def cashier():
    with libais.connect() as cluster:
        till = cluster.settings("till")
        for _ in world.requests():
            with cluster.lock("till"):
                total = int(till.get("total", b"0"))
                till["total"] = b"%d" % (total + world.look_up())


def auditor():
    till = libais.connect().settings("till")
    for _ in world.afterwards():
        world.show(int(till.get("total", b"0")))
