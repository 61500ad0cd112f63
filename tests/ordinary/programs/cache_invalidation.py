"""Caches the list of products, which is a file. An event or a loss invalidates the cache."""

import threading
import time
from pathlib import Path

import world

import libais


def editor():
    changes = libais.connect().events("products", subscribe=False)
    for number in world.requests():
        Path(f"product{number}").touch()
        changes.publish(b"%d" % number)


def server():
    products = set()
    is_stale = threading.Event()
    changes = libais.connect(on_lost=lambda loss: is_stale.set()).events("products")

    def listen():
        for event in changes:
            products.add(int(event.data))

    threading.Thread(target=listen, daemon=True).start()
    is_stale.set()
    world.ready()
    while True:
        if is_stale.is_set():
            is_stale.clear()
            products.update(int(path.name.removeprefix("product")) for path in Path().glob("product*"))
        world.show(list(products))
        time.sleep(0.2)
