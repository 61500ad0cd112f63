"""Notices that a move has failed, so that a command does not wait for its timeout."""

from __future__ import annotations

from collections.abc import Sequence, Set
from typing import Final

from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.common.amf.admin_commands import named, places_of
from aisexec_tools.common.amf.catch_up import abandoned_move
from aisexec_tools.common.amf.status import ABSENT_NOTE
from libais.amf_admin import Entity, Handle, HaState, Presence, Row
from libais.errors import TryAgainError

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
        self._has_failed = False

    def has_arrived(self, rows: Sequence[Row]) -> bool:
        """Return True if the service is active on the target. Raise CommandError if the move has failed."""
        places = places_of(rows, self._service)
        sources, active = _active_since(self._before), _active_since(places)
        started = {nodeid for nodeid, since in active.items() if since != sources.get(nodeid)}
        has_moved = self._target in active or bool(not self._node and started - sources.keys())
        if has_moved and not self._has_failed:
            return True
        # The row of an absent node shows the time of the loss instead.
        present = {row.nodeid for row in rows if row.entity is Entity.NODE and row.note != ABSENT_NOTE}
        earlier = {row.name: row.since for row in self._before if row.entity is Entity.UNIT}
        units = (row for row in places if row.entity is Entity.UNIT and row.nodeid == self._target)
        if any(row.presence in _DOWN and row.since > earlier.get(row.name, 0) for row in units):
            self._has_failed = True
        # A start that was already in progress says nothing about this move.
        was_settled = all(row.confirmed for row in self._before if row.entity is Entity.ASSIGNMENT)
        has_ended = started & present
        if was_settled and has_ended:
            raise CommandError(self._explain(rows, has_ended & sources.keys()), details={"changed": True})
        if self._has_failed and (has_ended or not self._may_go_back(places, sources.keys() & present)):
            raise CommandError(self._explain(rows), details={"changed": True})
        return False

    def _may_go_back(self, places: Sequence[Row], sources: Set[int]) -> bool:
        """Return True if a former primary still runs as a replica, and no other node has been chosen."""
        units = (row for row in places if row.entity is Entity.UNIT and row.nodeid in sources)
        if not any(row.presence == Presence.INSTANTIATED for row in units):
            return False
        if chosen := {row.nodeid for row in places if row.role == HaState.ACTIVE}:
            return chosen <= sources
        try:
            services = self._amf.health().services
        except TryAgainError:
            return True
        return any(service.in_transition for service in services if service.name == self._service[0].label)

    def _explain(self, rows: Sequence[Row], back_on: Set[int] = frozenset()) -> str:
        service, began = self._service[0], max(row.since for row in self._before)
        events = (row for row in self._amf.history(service.name) if row.since > began)
        causes = (f" On {row.of}, it has {row.note}." for row in events if row.note.startswith("failed: "))
        nodes = ", ".join(row.label for row in rows if row.entity is Entity.NODE and row.nodeid in back_on)
        outcome = "the move has failed" + (nodes and f", and the service went back to {nodes}")
        if cause := abandoned_move(self._amf, self._before, service):
            outcome += f", because {cause}"
        return f"{service.label}: {outcome}.{next(causes, '')}\n{self._amf.why(service.name)}"


def _active_since(places: Sequence[Row]) -> dict[int, int]:
    return {row.nodeid: row.since for row in places if row.role == HaState.ACTIVE and row.confirmed}
