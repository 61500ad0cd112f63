"""Processes, and the groups in which the guard and systemd find them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf
from typing import Final

from aisexec_tools.sim.guard.machine import Action, Kind, Machine, Thing

KILLED: Final = -9
TERMINATED: Final = -15


class Group:
    """The descendants of one subreaper, or the processes of one cgroup."""

    def __init__(self, on_emptied: Action = lambda: None) -> None:
        self.processes: list[Process] = []
        self.on_emptied = on_emptied

    def kill(self) -> None:
        for process in self.processes[::-1]:
            process.kill()


class Process(Thing):
    """A process. Its program is a set of callbacks, which use `after` to let time pass."""

    kind = Kind.PROCESS
    argv: Sequence[str] = ()
    env: Mapping[str, str] = {}
    input = output = ""
    is_alive = True
    is_harmless = False
    stop_time = 0.0
    """The seconds from SIGTERM to the exit. Infinity ignores the signal."""
    next_test_at = 0.0
    """The time that a resident check has announced last."""
    terminations = 0
    waits = 0
    """The number of uninterruptible waits, each of which delays a fatal signal."""

    def __init__(self, machine: Machine, name: str, component: str = "", group: Group | None = None) -> None:
        self.machine, self.name, self.component = machine, name, component
        self.group = group or Group()
        self.group.processes.append(self)
        self.on_exit: list[Callable[[int], object]] = []
        self._postponed: list[Action] = []

    def fork(self, name: str) -> Process:
        """Start a child that runs until it is signalled, as a daemon of the same component."""
        child = Process(self.machine, name, self.component, self.group)
        self.machine.hold(child)
        return child

    def after(self, seconds: float, action: Action) -> None:
        """Continue the program after some time, as soon as the process can run."""
        if not seconds:
            self._run(action)
        elif seconds < inf:
            self.machine.later(seconds, lambda: self._run(action))

    def _run(self, action: Action) -> None:
        if self.is_stopped or self.waits:
            self._postponed.append(action)
        elif self.is_alive and not self.is_killed:
            action()

    def finish(self, seconds: float, status: int = 0, output: str = "") -> None:
        """Let the program exit after some time."""
        self.after(seconds, lambda: self.exit(status, output))

    def exit(self, status: int = 0, output: str = "", *, by_itself: bool = True) -> None:
        if not self.is_alive:
            return
        self.is_alive, self.output = False, self.output + output
        self.group.processes.remove(self)
        self.machine.drop(self, by_itself=by_itself and not self.terminations)
        for callback in self.on_exit:
            callback(status)
        if not self.group.processes:
            self.group.on_emptied()

    # Signals.

    def terminate(self) -> None:
        """Send SIGTERM and SIGCONT."""
        self.terminations += 1
        self.thaw()
        self._changed()
        self.after(self.stop_time, lambda: self._die(TERMINATED))

    def kill(self) -> None:
        if not self.is_killed:
            self.is_killed = True
            self._die(KILLED)
            self._changed()

    def _die(self, status: int) -> None:
        """Exit, unless the process is stuck in the kernel."""
        if self.machine.holds(self) and self.machine.fault_time("stuck", self.component):
            self.machine.after_fault("stuck", self.component, lambda: self._die(status))
        elif not self.waits:
            self.exit(status, by_itself=False)

    def freeze(self) -> None:
        self.is_stopped = True
        self._changed()

    def thaw(self) -> None:
        if self.is_stopped:
            self.is_stopped = False
            self._changed()
            self._continue()

    def end_wait(self) -> None:
        """End one uninterruptible wait."""
        self.waits -= 1
        assert self.waits >= 0
        self._continue()

    def _continue(self) -> None:
        if self.is_killed:
            self._die(KILLED)
        postponed, self._postponed = self._postponed, []
        for action in postponed:
            self._run(action)

    def _changed(self) -> None:
        if self.machine.holds(self):
            self.machine.on_change(self, False)


Program = Callable[[Process], object]
"""Is called when a process has executed the program."""
