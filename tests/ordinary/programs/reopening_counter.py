"""Opens a durable dictionary only under its lock, just after the previous holder's write has returned."""

import world

import libais


def cashier():
    cluster = libais.connect()
    for _ in world.requests():
        with cluster.lock("safe"), cluster.settings("safe") as safe:
            safe["total"] = b"%d" % (int(safe.get("total", b"0")) + 1)


def auditor():
    cluster = libais.connect()
    for _ in world.afterwards():
        with cluster.settings("safe") as safe:
            world.show(int(safe.get("total", b"0")))
