"""Counts with `compare_and_swap`, as a client of etcd does."""

import world

import libais


def cashier():
    store = libais.connect().kv
    for _ in world.requests():
        while True:
            old = store.get("visits")
            total = int(old.value) if old else 0
            if store.compare_and_swap("visits", old, str(total + world.look_up())):
                break


def auditor():
    store = libais.connect().kv
    for _ in world.afterwards():
        entry = store.get("visits")
        world.show(int(entry.value) if entry else 0)
