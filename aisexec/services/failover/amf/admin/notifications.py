"""Publishes the table's events to the log and to the event service."""

from __future__ import annotations

from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.data.evt.engine import Evt
from aisexec.services.failover.amf.table.state import Table
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.layouts.amf import Entity

CHANNEL: Final = b"amf"
"""The name of the event channel. An event's patterns are the service, the unit, and the new role or
`changed`. Its data is the logged text.
"""


class Notifications:
    """Writes one log line, and publishes one event, for each change of a service."""

    def __init__(self, context: Context, publisher: Evt) -> None:
        self._context = context
        self._publisher = publisher

    def flush(self, table: Table, *, publish: bool) -> None:
        """Log the table's new events, and also publish them if `publish` is set.

        Only one node sets `publish`, so that each event is published once.
        """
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
