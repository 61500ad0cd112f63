"""Publishes the table's events to the log, the history and the event service."""

from __future__ import annotations

from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.data.evt.engine import Evt
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.engine import History
from aisexec.services.history.entries import Entry
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.history import EventKind
from aisexec_ipc.layouts.amf import Entity

CHANNEL: Final = b"amf"
"""The name of the event channel. An event's patterns are the service, the unit, and the new role or
`changed`. Its data is the logged text.
"""


class Notifications:
    """Writes one log line, and publishes one event, for each change of a service."""

    def __init__(self, context: Context, publisher: Evt, history: History) -> None:
        self._history = history
        self._context = context
        self._publisher = publisher

    def flush(self, table: Table, time: int, *, publish: bool) -> None:
        """Log and record the table's new events, and also publish them if `publish` is set.

        Only one node sets `publish`, so that each event is published once. `time` is that of the message
        that has just been delivered, so that all nodes record equal entries.
        """
        for event in table.take_events():
            unit = table.cluster.units[event.unit]
            name = table.cluster.groups[unit.group].label
            subject = ""
            if event.entity is Entity.INSTANCE:
                instance = table.cluster.instances[event.number]
                name = instance.label
                subject = instance.name
            entry = Entry(max(0, time), EventKind.STATE, event.text, subject, unit.name, event.role)
            self._history.add(entry, is_shared=not (publish and table.mismatched))
            self._context.log(LOG_NOTICE, f"{name} on {unit.label}: {event.text}")
            if publish:
                words = name, unit.label, event.role.name.lower() if event.role else "changed"
                patterns = [word.encode("utf-8", "surrogateescape") for word in words]
                self._publisher.announce(CHANNEL, patterns, event.text.encode("utf-8", "surrogateescape"))
