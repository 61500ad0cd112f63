"""Runs the coroutines that operate fence devices, and passes the guard's results back to them."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Final

from aisexec.services.base.programs import HUNG_BEFORE_EXEC, Clean, ProgramEvent, Ran, describe_failure
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.fencing.fence_agents import IS_OFF, IS_ON
from aisexec.services.fencing.fence_topology import Device
from aisexec_ipc.structure import NamedTuple

FIRST_REQUEST: Final = 2**60
"""The lowest number of a guard request for fencing."""

RETRY_MIN = 2.0
RETRY_MAX = 60.0
"""The bounds, in seconds, of the exponential back-off after a fence device has failed."""

POLL_INTERVAL: Final = 0.1
"""Seconds between tests of a condition that a task waits for, such as a new ring."""


class Run(NamedTuple):
    """Run an action of a device. The result is a `Ran`, or None if the guard has lost the command."""

    device: Device
    action: str


class Sleep(NamedTuple):
    """Wait for a time."""

    seconds: float


class Notify(NamedTuple):
    """Call back the task's owner. Unlike a call from inside the coroutine, this may cancel the task."""

    callback: Callable[[], None]


Steps = Generator[Run | Sleep | Notify, Any, Any]


def act(device: Device, action: str, may_run: Callable[[], bool] = lambda: True) -> Steps:
    """Run an action as soon as `may_run` allows it, and return the `Ran`."""
    while True:
        while not may_run():
            yield Sleep(POLL_INTERVAL)
        if (result := (yield Run(device, action))) is not None:
            return result


def has_status(result: Ran, expected: int) -> bool:
    """Return True if a command has exited in time with the expected status."""
    return result.status == expected and not result.timed_out


def problem_of(device: Device, result: Ran, expected: int = 0) -> str:
    """Return how a command has failed, without secrets, or an empty string if it has the expected status."""
    if has_status(result, expected):
        return ""
    if expected == IS_OFF and has_status(result, IS_ON):
        state = "powered on" if device.cuts_power else "connected"
        return f"{device.label} reports that the node is still {state}"
    if result.timed_out:
        why = f": {result.output}" if result.output == HUNG_BEFORE_EXEC else ""
        return f"{device.label} timed out after {device.timeout:g} s{why}"
    return f"{device.label} {describe_failure(result._replace(output=device.clean_output(result.output)))}"


class Task:
    """One running coroutine."""

    def __init__(self, tasks: Tasks, component: str, steps: Steps) -> None:
        self._tasks = tasks
        self._component = component
        self._steps = steps
        self._pause: Alarm | None = None
        self._request = 0
        self.running: Run | None = None
        """The command whose result is awaited."""

    def resume(self, result: Ran | None = None) -> None:
        """Start the coroutine, or continue it until it waits again."""
        context = self._tasks.context
        self.running = None
        while True:
            try:
                step = self._steps.send(result)
            except StopIteration:
                return
            if not isinstance(step, Notify):
                break
            step.callback()
            result = None
        if isinstance(step, Sleep):
            self._pause = context.call_later(step.seconds, self.resume)
            return
        self._request = self._tasks.next_request()
        self.running = step
        self._tasks.awaiting[self._request] = self
        command = step.device.command(step.action)
        context.machine.programs.run(self._request, self._component, command, step.device.timeout)

    def cancel(self, *, kills: bool = False) -> None:
        """End the coroutine, and with `kills` its command. A command that switches power or access to storage
        must not take effect later, and is always killed.
        """
        if self._pause is not None:
            self._pause.cancel()
        self._tasks.awaiting.pop(self._request, None)
        self._steps.close()
        running = self.running
        self.running = None
        if running is not None and (kills or running.action in ("off", "on", "reboot")):
            self._tasks.context.machine.programs.stop(self._tasks.next_request(), self._component, 0.0)


class Tasks:
    """The tasks that are waiting for the guard."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.awaiting: dict[int, Task] = {}
        self._last_request = 0

    def next_request(self) -> int:
        """Return a number that is above all of AMF's, and above those of an earlier daemon."""
        self._last_request = max(self._last_request + 1, FIRST_REQUEST + int(self.context.now * 1e6))
        return self._last_request

    def on_guard_event(self, event: ProgramEvent) -> None:
        """Pass on a command's result. After `Clean`, the guard has none of the commands any more."""
        if isinstance(event, Ran) and event.number in self.awaiting:
            self.awaiting.pop(event.number).resume(event)
        elif isinstance(event, Clean):
            for number in list(self.awaiting):
                if number in self.awaiting:
                    self.awaiting.pop(number).resume()
