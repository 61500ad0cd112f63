"""Translates the calls of `Programs` into requests to the guard, for the daemon and for the simulator."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from aisexec.services.base.programs import (
    Command,
    GuardLost,
    KilledForDisk,
    Mount,
    ProgramEvent,
    UnmountedForDisk,
)
from aisexec.version import VERSION
from aisexec_guard import protocol

UNIT_NAME_MAX: Final = 255
"""systemd accepts no longer name, and only ASCII."""
UNITS_PER_REQUEST: Final = 32

NOT_EXECUTED: Final = 127
"""The exit status with which shells report a command that could not be executed."""


class GuardRequests(ABC):
    """Implements `Programs`, which documents the methods, except for `lease`. A subclass does the I/O."""

    def __init__(self) -> None:
        self._release = VERSION
        self._allowed_pause = protocol.AllowPause(0.0)
        """What the present guard has been told."""
        self._named_units: Mapping[str, int] = {}
        self._leaves_running = self._has_handed_over = False
        self._has_inherited_lease = False
        """True from the re-adoption of a guard until this daemon gives it a lease."""

    @abstractmethod
    def _send(self, request: protocol.Request) -> None:
        """Send a request. Raises ValueError if it is too long."""

    @abstractmethod
    def _deliver_soon(self, event: ProgramEvent) -> None:
        """Deliver an event after the present call has returned."""

    @abstractmethod
    def _warn(self, text: str) -> None: ...

    def _installed(self, argv: Sequence[str]) -> list[str]:
        """Return a command with the paths of aisexec's own programs instead of their names."""
        return list(argv)

    def _on_alive(self, deliver: Callable[[ProgramEvent], object]) -> None:
        """Report a sign of life that answers no lease: the guard stops everything, which can take minutes."""
        if self._has_inherited_lease:
            self._has_inherited_lease = False
            deliver(GuardLost())

    def _begin(self, request: protocol.Request, failed: Callable[[str], ProgramEvent]) -> None:
        try:
            self._send(request)
        except ValueError as error:
            self._deliver_soon(failed(f"command and environment are too long: {error}"))

    def _parts(self, command: Command) -> tuple[list[str], dict[str, str], list[str]]:
        return self._installed(command.argv), dict(command.env), self._installed(command.ending)

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        how = timeout, command.keeps, command.leased
        request = protocol.Run(
            number, component, *self._parts(command), *how, *_identity(command), command.input, command.last
        )
        self._begin(request, lambda problem: protocol.Ran(number, NOT_EXECUTED, False, problem))

    def start(self, number: int, component: str, command: Command) -> None:
        self._send(protocol.StartTimeout(command.start_timeout))
        request = protocol.Start(number, component, *self._parts(command), *_identity(command))
        self._begin(request, lambda problem: protocol.Started(number, problem))

    def extend_start(self, number: int, component: str, timeout: float, *, is_extended: bool) -> None:
        self._send(protocol.ExtendStart(number, component, timeout, is_extended))

    def name_units(self, services: Mapping[str, int]) -> None:
        self._named_units = services
        names = [name for name in services if name.isascii() and len(name) <= UNIT_NAME_MAX]
        for first in range(0, len(names), UNITS_PER_REQUEST):
            part = {name: services[name] for name in names[first : first + UNITS_PER_REQUEST]}
            self._send(protocol.NameUnits(part, first == 0, first + len(part) == len(names)))

    def _on_recalled(self, report: protocol.Recalled) -> None:
        """Note the release of an upgraded guard, and repeat what the older one may have rejected."""
        self._release = report.release
        self.name_units(self._named_units)

    def plan_stop(self, plan: protocol.StopPlan) -> None:
        self._send(plan)

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        self._send(protocol.Stop(number, component, timeout, asked))

    def watch(self, number: int, component: str, pid: int, depth: int) -> None:
        self._send(protocol.Watch(number, component, pid, depth))

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        self._send(protocol.WatchUnit(number, component, unit))

    def watch_link(self, number: int, address: str, device: str) -> None:
        self._send(protocol.WatchLink(number, address, device))

    def unwatch(self, number: int) -> None:
        self._send(protocol.Unwatch(number))

    def add_address(
        self, number: int, component: str, address: str, device: str, *, probes: bool = True
    ) -> None:
        self._send(protocol.AddAddress(number, component, address, device, probes))

    def remove_address(self, number: int, component: str, address: str) -> None:
        self._send(protocol.RemoveAddress(number, component, address))

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        self._send(protocol.Mount(number, component, *mount, timeout))

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        self._send(protocol.Unmount(number, component, directory, timeout))

    def probe_disk(self, number: int, component: str) -> None:
        self._send(protocol.ProbeDisk(number, component))

    def probe_mounts(self, number: int, component: str, earlier: list[str]) -> None:
        request = protocol.ProbeMounts(number, component, earlier)
        self._begin(request, lambda problem: protocol.MountsProbed(number, ""))

    def announce(self) -> None:
        self._send(protocol.Announce())

    def keep(self, component: str, key: str) -> None:
        self._send(protocol.Keep(component, key))

    def allow_pause(self, seconds: float, *, is_fenced: bool = False) -> None:
        if (request := protocol.AllowPause(seconds, is_fenced)) != self._allowed_pause:
            self._allowed_pause = request
            self._send(request)

    def leave_running(self) -> None:
        self._leaves_running = True

    def hand_over(self, text: str) -> None:
        try:
            self._send(protocol.HandOver(text))
        except ValueError as error:
            self._warn(f"The next daemon will start as after a crash, because {error}")
        else:
            self._has_handed_over = True

    def guard_release(self) -> str:
        return self._release


def disk_event(notice: protocol.Notice) -> KilledForDisk | UnmountedForDisk | None:
    """Return the event for a line of the guard that says what it has done to release a disk."""
    if notice.killed:
        return KilledForDisk(notice.component, notice.killed)
    return UnmountedForDisk(notice.component, notice.unmounted) if notice.unmounted else None


def _identity(command: Command) -> tuple[str, str, dict[str, list[int]]]:
    return command.user, command.directory, {name: [soft, hard] for name, soft, hard in command.limits}
