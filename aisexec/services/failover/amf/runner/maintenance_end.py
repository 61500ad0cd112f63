"""Keeps disks from being mounted just after a maintenance, in which an operator may have moved them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.failover.amf.drivers.environment import Host

ROTATIONS: Final = 3
"""The token rotations in which each member learns of the end, sends what it finds, and has that delivered."""
POLL_INTERVAL: Final = 0.25
"""The seconds between two tests of whether the token has completed a rotation."""


class MaintenanceEnd:
    """Every member looks for foreign mounts when a maintenance ends. This class awaits their reports.

    A member that finds nothing sends nothing. The wait counts token rotations, so a stall extends it.
    """

    def __init__(self, host: Host, look_up: Callable[[], None], on_reported: Callable[[], None]) -> None:
        self._host = host
        self._look_up = look_up
        self._on_reported = on_reported
        self._seen: frozenset[int | str] = frozenset()
        """The nodes and services that were in maintenance at the last update."""
        self._rotations_left = 0
        self._counted_at = 0.0
        self._timer = 0

    def _in_maintenance(self) -> frozenset[int | str]:
        table = self._host.table
        services = (table.cluster.groups[number].name for number in table.maintained)
        return frozenset((*table.maintenance, *services))

    def is_recent(self) -> bool:
        """Return True if a member may have yet to report a disk that was mounted in a maintenance."""
        return bool(self._rotations_left or self._seen - self._in_maintenance())

    def update(self) -> None:
        """Begin the wait if a maintenance has ended."""
        table = self._host.table
        if not (self._seen or table.maintenance or table.maintained):
            return
        before = self._seen
        self._seen = self._in_maintenance()
        if before - self._seen:
            self._look_up()
            self._rotations_left = ROTATIONS
            self._counted_at = self._host.context.now
            self._host.dispatcher.cancel(self._timer)
            self._timer = self._host.dispatcher.call_later(self._on_timer, POLL_INTERVAL)

    def _on_timer(self, timer: object) -> None:
        context = self._host.context
        if context.rotation_began_at > self._counted_at:
            self._rotations_left -= 1
            self._counted_at = context.now
        if self._rotations_left:
            self._timer = self._host.dispatcher.call_later(self._on_timer, POLL_INTERVAL)
        else:
            self._on_reported()
