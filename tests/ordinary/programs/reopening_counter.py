"""Opens a durable dictionary only under its lock, just after the previous holder's write has returned."""

import world

import libais


def cashier():
    cluster = libais.connect()
    for _ in world.requests():
        with cluster.lock("till"), cluster.settings("till") as till:
            till["total"] = b"%d" % (int(till.get("total", b"0")) + 1)


def auditor():
    cluster = libais.connect()
    for _ in world.afterwards():
        with cluster.settings("till") as till:
            world.show(int(till.get("total", b"0")))
