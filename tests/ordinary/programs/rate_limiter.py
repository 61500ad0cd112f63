"""Counts the requests of an hour in a key, and keeps its expiry as Redis's KEEPTTL does."""

import world

import libais


def cashier():
    store = libais.connect().kv
    for _ in world.requests():
        while True:
            old = store.get("requests/hour")
            expiry = {"lease": old.lease} if old else {"ttl": 3600}
            if store.compare_and_swap("requests/hour", old, str(int(old.value) + 1 if old else 1), **expiry):
                break


def auditor():
    store = libais.connect().kv
    for _ in world.afterwards():
        entry = store.get("requests/hour")
        world.show(int(entry.value) if entry and entry.lease else 0)
