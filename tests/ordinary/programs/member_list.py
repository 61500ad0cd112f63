"""Keeps the list of nodes from CLM's notifications, and by polling a connection."""

import world

import libais
from libais import clm


def tracker():
    with clm.Handle() as handle:
        handle.cluster_track(clm.Track.CHANGES)
        world.show([node.nodeid for node in handle.members()])
        world.ready()
        for view in handle.events():
            world.show([node.nodeid for node in view.members])


def poller():
    with libais.connect() as cluster:
        for _ in world.requests():
            world.show([node.nodeid for node in cluster.members()])
