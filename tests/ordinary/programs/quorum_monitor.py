"""Follows the quorum, and counts its changes in cmap."""

import world

from libais import cmap, quorum


def monitor():
    with quorum.Handle() as handle, cmap.Handle() as keys:
        keys.set_uint32("monitor.changes", 0)
        handle.trackstart()
        world.ready()
        for event in handle.events():
            if isinstance(event, quorum.QuorumChange):
                keys.inc("monitor.changes")
                world.show(list(event.members) if event.quorate else [])
