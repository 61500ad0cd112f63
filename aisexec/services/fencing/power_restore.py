"""Switches devices with `action=reboot` on again after a fence that was cancelled or has failed.

The `on` must not undo a part of another attempt: with two power supplies, the node would never lose power.
It therefore waits until this node has a term in which no member has to fence the node.
A failed `on` is repeated, because a cloud refuses to start a machine that it is still stopping.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.fencing.fence_topology import Device, Target
from aisexec.services.fencing.tasks import POLL_INTERVAL, Run, Sleep, Steps, Task, Tasks, problem_of
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

SETTLE_TIME: Final = 5.0
"""The seconds in which a device may still act on an `off` whose agent has been killed."""

RETRY_INTERVAL: Final = 10.0
"""The seconds after which a failed `on` is repeated."""

RESTORE_TIMEOUT: Final = 300.0
"""The seconds after which a node is left off, because an operator may be working on it by then."""


class PowerRestore:
    """The devices that may have switched one node off, and that have to switch it on again."""

    def __init__(self, tasks: Tasks, target: Target, is_safe: Callable[[], bool]) -> None:
        self._tasks = tasks
        self._target = target
        self._is_safe = is_safe
        self.devices: dict[str, Device] = {}
        """The devices by name. They are kept from one attempt to the next."""
        self._task: Task | None = None

    def start(self) -> None:
        """Switch the devices on as soon as that is safe."""
        self.cancel()
        if self.devices:
            self._task = Task(self._tasks, f"fence={self._target.name}", self._restore())
            self._task.resume()

    def cancel(self) -> None:
        """Leave the devices to a new attempt."""
        if self._task is not None:
            self._task.cancel(kills=True)
        self._task = None

    def _restore(self) -> Steps:
        context = self._tasks.context
        name = self._target.name
        deadline = context.now + RESTORE_TIMEOUT
        problems: dict[str, str] = {}
        pause = SETTLE_TIME
        while self.devices and context.now < deadline:
            yield Sleep(pause)
            pause = RETRY_INTERVAL
            # The devices take turns, so that a broken one does not keep the other power supply off.
            for device in list(self.devices.values()):
                yield from self._switch_on(device, deadline, problems)
        for device in self.devices.values():
            problem = problems.get(device.name, "it may have to stay off")
            text = f"{device.label} may have left {name} powered off after an unfinished fence: {problem}"
            context.log(LOG_WARNING, f"{text}. Check each of the node's power supplies")
        self.devices.clear()

    def _switch_on(self, device: Device, deadline: float, problems: dict[str, str]) -> Steps:
        """Run one `on` as soon as that is safe. Remove the device from `devices`, or note its problem."""
        context = self._tasks.context
        name = self._target.name
        result = None
        while result is None:
            if context.now >= deadline:
                return
            result = yield Run(device, "on") if self._is_safe() else Sleep(POLL_INTERVAL)
        problem = problem_of(device, result)
        if not problem:
            del self.devices[device.name]
            context.log(LOG_NOTICE, f"{device.label} has powered {name} on after an unfinished fence")
            return
        if device.name not in problems:
            text = f"Could not power {name} on after an unfinished fence: {problem}"
            context.log(LOG_NOTICE, f"{text}. Retrying for up to {max(0.0, deadline - context.now):.0f} s")
        problems[device.name] = problem
