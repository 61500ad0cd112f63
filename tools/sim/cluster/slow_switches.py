"""Lets a power switch take seconds for an `off`, and finish it although its agent has been killed."""

from __future__ import annotations

from aisexec.services.base.programs import Command
from aisexec_tools.sim.cluster.components import World
from aisexec_tools.sim.cluster.fence_devices import Action
from aisexec_tools.sim.cluster.fence_hardware import SlowOff
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.guard.processes import Process

ANSWER_TIME = 0.01
"""The seconds from the power cut to the agent's exit."""


def begin_off(world: World, caller: Incarnation, agent: Process, command: Command) -> None:
    """Begin to stop a running machine. A second `off` for the same outlet waits for the first."""
    devices = world.fence_devices
    hardware = devices.hardware
    outlet = devices.outlet_of(Action.of(command))
    nodeid, supply = outlet

    def cut_power() -> None:
        del devices.stopping[outlet]
        devices.switch_power(Action.of(command), caller[0])

    if outlet not in devices.stopping:
        devices.stopping[outlet] = world.now + hardware.seconds
        world.later(hardware.seconds, cut_power)
        if hardware.graceful and not supply:
            world.later(hardware.seconds / 2, lambda: devices.ask_to_shut_down(nodeid))
    off = SlowOff(world.now, caller, nodeid, bool(hardware.reboot and not supply), devices.stopping[outlet])
    devices.slow_offs.append(off)

    def note_exit(status: int) -> None:
        off.agent_ended_at = world.now

    agent.on_exit.append(note_exit)
    agent.after(off.acts_at - world.now + ANSWER_TIME, agent.exit)
