"""Machines that take time to boot. Their fence devices report them as on, but no daemon runs yet."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from aisexec_tools.sim.cluster.history import Notified

if TYPE_CHECKING:
    from aisexec_tools.sim.cluster.node import Node

BOOTS: Final = "boots"
FENCED_IN_BOOT: Final = "fenced in boot"
"""The events at the beginning of a boot, and at the planned end of one that a fence has interrupted."""


def boot(node: Node, seconds: float) -> None:
    """Power on a machine that runs no daemon, and start its daemon `seconds` later."""
    if node.up:
        return
    world = node.world
    devices = world.fence_devices
    incarnation = node.incarnation
    earlier = len(devices.switched)

    def finish() -> None:
        fenced = {devices.nodeid_of(name) for name, action in devices.switched[earlier:] if action != "on"}
        if node.incarnation != incarnation:
            return
        if node.powered:
            node.start()
        elif node.nodeid in fenced:
            world.record(Notified(world.now, incarnation, 0, FENCED_IN_BOOT, ()))

    node.powered = True
    world.record(Notified(world.now, incarnation, 0, BOOTS, ()))
    world.later(seconds, finish)
