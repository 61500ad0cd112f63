"""Registers each server in a dictionary with `durable=False`, and opens it again after `on_lost`."""

import threading

import world

import libais


def server():
    lost = threading.Event()
    lost.set()
    cluster = libais.connect(timeout=None, on_lost=lambda loss: loss.kind == "settings" and lost.set())
    servers = cluster.settings("servers", durable=False)
    for number in world.requests():
        if lost.is_set():
            lost.clear()
            servers.close()
            servers = cluster.settings("servers", durable=False)
            servers[str(world.node)] = b"up"
        servers[f"last/{world.node}"] = b"%d" % number


def balancer():
    servers = libais.connect().settings("servers", durable=False)
    for _ in world.afterwards():
        world.show([int(key) for key in servers if key.isdigit()])
