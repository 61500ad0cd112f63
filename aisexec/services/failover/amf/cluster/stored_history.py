"""Stores the services' history in a file, so that the history survives a restart of all daemons."""

from __future__ import annotations

import json
from typing import Final, NamedTuple

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.base.typed_json import plain, typed
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.limits import HISTORY_MAX
from aisexec.services.failover.amf.table.records import HistoryEvent
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.layouts.amf import Entity, HaState

HISTORY_FILE: Final = "amf_history"

STORE_DELAY: Final = 1.0
"""Seconds by which a write is deferred, so that it does not delay the disk writes that a failover needs."""


class _Entry(NamedTuple):
    """An event as it is stored in the file.

    Instances and units are stored by name, because their numbers change with amf.conf. `instance` is "" if
    the event concerns a whole unit.
    """

    time: int
    instance: str
    unit: str
    text: str
    role: HaState


class StoredHistory:
    """Writes the table's history soon after it has changed, and at once when the daemon is about to exit."""

    def __init__(self, context: Context, status: NodeStatus) -> None:
        self._context = context
        self._status = status
        self._newest: HistoryEvent | None = None
        """The last event in the file."""
        self._timer: Alarm | None = None
        self._is_leaving = False

    def load(self) -> None:
        """Put the stored events into the table, except those of services that no longer exist."""
        table, content = self._status.table, self._context.machine.load(HISTORY_FILE)
        try:
            entries = typed(tuple[_Entry, ...], json.loads(content or b"[]"))[-HISTORY_MAX:]
            if not all(0 <= one.time < 2**63 for one in entries):
                raise ValueError("a time is out of range")
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            text = f"Ignoring the file {HISTORY_FILE} in the state directory: {error}"
            self._context.log(LOG_WARNING, f"{text}. The services' history begins again")
            return
        units = {one.name: one.number for one in table.cluster.units}
        instances = {one.name: one.number for one in table.cluster.instances}
        for time, instance, unit, text, role in entries:
            entity = Entity.INSTANCE if instance else Entity.UNIT
            number = instances.get(instance) if instance else units.get(unit)
            if number is not None and unit in units:
                self._newest = HistoryEvent(time, entity, number, units[unit], text, role)
                table.history.append(self._newest)

    def on_leaving(self) -> None:
        self._is_leaving = True
        self.update()

    def update(self) -> None:
        """Write the file if the history has changed: at once during shutdown, else after STORE_DELAY."""
        history = self._status.table.history
        if not history or history[-1] == self._newest:
            return
        if self._is_leaving:
            self._store()
        elif self._timer is None:
            self._timer = self._context.call_later(STORE_DELAY, self._store)

    def _store(self) -> None:
        table, self._timer = self._status.table, None
        units, instances = table.cluster.units, table.cluster.instances
        entries = []
        for one in table.history:
            instance = instances[one.number].name if one.entity is Entity.INSTANCE else ""
            entries.append(plain(_Entry(one.time, instance, units[one.unit].name, one.text, one.role)))
            self._newest = one
        self._context.machine.store(HISTORY_FILE, json.dumps(entries).encode() + b"\n")
