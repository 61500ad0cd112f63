"""Reads the devices of mounted disks on request. A read is no resource, so no stop waits for it."""

from __future__ import annotations

from typing import Final

from aisexec_guard.core.effects import ReadDevice
from aisexec_guard.core.events import DeviceRead
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.resource import HELD, Context
from aisexec_guard.protocol import DiskProbed, ProbeDisk

SLOW_READ_TIME: Final = 5.0
"""The seconds after which an outstanding read is reported."""


class DiskReads:
    """A device has at most one outstanding read, which can outlast its mount and its executive."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._began_at: dict[str, float] = {}
        """The start of each outstanding read, by the path of its device."""
        self._waiting: dict[str, dict[str, int]] = {}
        """The number of each component's latest request, by the path of its device."""

    @property
    def is_idle(self) -> bool:
        return not self._began_at

    def on_request(self, request: ProbeDisk) -> None:
        context = self._context
        disk = context.find(request.component, FileSystem)
        if disk is None or disk.state is not HELD or disk.is_lost or not disk.node:
            return
        self._waiting.setdefault(disk.node, {})[request.component] = request.number
        if disk.node not in self._began_at:
            self._began_at[disk.node] = context.now
            context.emit(ReadDevice(disk.id, disk.identity, disk.node, disk.node_number or disk.device))
        elif context.now >= self._began_at[disk.node] + SLOW_READ_TIME:
            context.send(DiskProbed(request.number, "", is_slow=True))

    def on_read(self, event: DeviceRead) -> None:
        del self._began_at[event.node]
        for number in self._waiting.pop(event.node, {}).values():
            self._context.send(DiskProbed(number, event.error))

    def forget_requests(self) -> None:
        """Answer no request of an executive that has gone. The next one may not know DiskProbed."""
        self._waiting.clear()
