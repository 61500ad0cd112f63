"""Multicasts with EVS, as corosync 1's test program does."""

import world

from libais import evs


def sender():
    with evs.Handle(retry_for=30) as handle:
        for number in world.requests():
            handle.mcast_groups(["bulletin"], b"%d" % number)


def listener():
    with evs.Handle(retry_for=30) as handle:
        handle.join("bulletin")
        world.ready()
        for event in handle.events():
            if isinstance(event, evs.Deliver):
                world.receive(event.message)
            elif event.left:
                world.alert("a node has left")
