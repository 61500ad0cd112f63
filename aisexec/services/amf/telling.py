"""What has changed, for the log and for programs that listen."""

from __future__ import annotations

from typing import Final

from aisexec.services.amf.table import Table
from aisexec.services.base import Context
from aisexec.services.evt.engine import Evt
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.layouts.amf import Entity

CHANNEL: Final = b"amf"
"""Patterns of its events: service, unit, role or `changed`; data: the text of the log."""


class Telling:
    """One line, and one event, for each change."""

    def __init__(self, context: Context, publisher: Evt) -> None:
        self._context = context
        self._publisher = publisher

    def tell(self, table: Table, *, publish: bool) -> None:
        """What has happened since the last time.  publish: no other node does it."""
        events, table.events = table.events, []
        for event in events:
            unit = table.cluster.units[event.unit]
            name = table.cluster.groups[unit.group].label
            if event.entity is Entity.INSTANCE:
                name = table.cluster.instances[event.number].label
            self._context.log(LOG_NOTICE, f"{name} on {unit.label}: {event.text}")
            if publish:
                words = name, unit.label, event.role.name.lower() if event.role else "changed"
                patterns = [word.encode("utf-8", "surrogateescape") for word in words]
                self._publisher.announce(CHANNEL, patterns, event.text.encode("utf-8", "surrogateescape"))
