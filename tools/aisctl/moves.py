"""Notices that a move has failed, so that a command does not wait for its timeout."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.amf.admin_commands import named, places_of
from aisexec_tools.amf.status import ABSENT_NOTE
from libais.amf_admin import Entity, Handle, HaState, Presence, Row

_DOWN: Final = (Presence.UNINSTANTIATED, Presence.INSTANTIATION_FAILED, Presence.TERMINATION_FAILED)


class MoveWatch:
    """Compares the status with that before the move of an instance. An empty `node` means its standby."""

    def __init__(self, amf: Handle, before: Sequence[Row], instance: str, node: str) -> None:
        self._amf = amf
        self._node = node
        self._service = named(before, instance)
        self._before = places_of(before, self._service)
        standbys = [row for row in self._before if row.role == HaState.STANDBY]
        targets = named(before, node) if node else standbys
        self._target = targets[0].nodeid if len(targets) == 1 else None

    def has_arrived(self, rows: Sequence[Row]) -> bool:
        """Return True if the service is active on the target. Raise CommandError if the move has failed."""
        places = places_of(rows, self._service)
        sources, active = _active_since(self._before), _active_since(places)
        started = {nodeid for nodeid, since in active.items() if since != sources.get(nodeid)}
        if self._target in active or (not self._node and started - sources.keys()):
            return True
        # The row of an absent node shows the time of the loss instead.
        present = {row.nodeid for row in rows if row.entity is Entity.NODE and row.note != ABSENT_NOTE}
        earlier = {row.name: row.since for row in self._before if row.entity is Entity.UNIT}
        units = (row for row in places if row.entity is Entity.UNIT and row.nodeid == self._target)
        has_failed = any(row.presence in _DOWN and row.since > earlier.get(row.name, 0) for row in units)
        # A start that was already in progress says nothing about this move.
        was_settled = all(row.confirmed for row in self._before if row.entity is Entity.ASSIGNMENT)
        if has_failed or (was_settled and started & present):
            raise CommandError(self._explain(), details={"changed": True})
        return False

    def _explain(self) -> str:
        service, began = self._service[0], max(row.since for row in self._before)
        events = (row for row in self._amf.history(service.name) if row.since > began)
        causes = (f" On {row.of}, it has {row.note}." for row in events if row.note.startswith("failed: "))
        return f"{service.label}: the move has failed.{next(causes, '')}\n{self._amf.why(service.name)}"


def _active_since(places: Sequence[Row]) -> dict[int, int]:
    return {row.nodeid: row.since for row in places if row.role == HaState.ACTIVE and row.confirmed}
