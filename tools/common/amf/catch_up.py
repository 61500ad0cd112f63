"""Sends a command that may wait for a replica to catch up, and notices if the cluster takes it back."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from typing import Final

from aisexec_ipc.status.rolling import CATCHING_UP, MOVE_ABANDONED
from aisexec_ipc.waiting import Readable, ThreadWaiter
from aisexec_tools.common.amf.admin_commands import CONNECT_TIMEOUT, named
from aisexec_tools.common.amf.deadline import DefaultTimeout
from aisexec_tools.common.tables import plain
from libais.amf_admin import Admin, Entity, Handle, Operation, RefusedError, Row
from libais.errors import CsError, NotExistError

PROGRESS_INTERVAL: Final = 2.0
"""Seconds between two lines of progress. An ordinary switchover has begun before the first."""

_LOCKS: Final = (Operation.LOCK, Operation.SHUTDOWN)


class _ProgressWaiter(ThreadWaiter):
    """Prints the progress while a call on another connection than `amf` has no answer."""

    def __init__(self, amf: Handle, entity: str, timeout: float) -> None:
        self._amf = amf
        self._entity = entity
        self._timeout = timeout
        self._until = time.monotonic() + timeout
        self._look_at = time.monotonic() + PROGRESS_INTERVAL

    def response(self, ring: Readable, seconds: float) -> bytes | None:
        answer = super().response(ring, seconds)
        if answer is None and time.monotonic() >= self._look_at:
            self._look_at = time.monotonic() + PROGRESS_INTERVAL
            self._look()
        return answer

    def _look(self) -> None:
        try:
            why = self._amf.why(self._entity)
        except NotExistError:  # a reload has removed it, which the command's own answer will say
            return
        lines = [line for line in why.splitlines() if line.startswith(CATCHING_UP)]
        for line in lines:
            print(plain(line), file=sys.stderr, flush=True)
        if lines and not isinstance(self._timeout, DefaultTimeout) and time.monotonic() >= self._until:
            text = f"the replica has not caught up in {self._timeout:g} s (--timeout), so nothing has moved"
            raise RefusedError(text, code=CsError.BAD_OPERATION)


def order(amf: Handle, operation: Operation, entity: str, node: str, timeout: float) -> bool:
    """Like `Handle.order`, with progress. The default timeout does not limit the wait for a replica."""
    if operation not in (Operation.SI_SWAP, *_LOCKS):
        return amf.order(operation, entity, node)
    # Closing this connection withdraws a command that is still waiting.
    with Handle(retry_for=CONNECT_TIMEOUT, waiter=_ProgressWaiter(amf, entity, timeout)) as own:
        return own.order(operation, entity, node)


def abandoned_move(amf: Handle, before: Sequence[Row], service: Row) -> str:
    """Return why a service has gone back to its old primary since the status `before`, or ""."""
    began = max(row.since for row in before if service.name == row.name or service.of == row.of)
    notes = (row.note for row in amf.history(service.name) if row.since > began)
    return next((note.removeprefix(MOVE_ABANDONED) for note in notes if note.startswith(MOVE_ABANDONED)), "")


def lifted_lock(
    amf: Handle, operation: Operation, before: Sequence[Row], now: Sequence[Row], name: str
) -> str:
    """Return why the lock of a node or a unit has been removed again, if a failed move has done that."""
    own = named(now, name) if operation in _LOCKS else []
    if not any(row.entity in (Entity.NODE, Entity.UNIT) and row.admin == Admin.UNLOCKED for row in own):
        return ""
    held = {row.name for row in before if row.entity is Entity.ASSIGNMENT and row.nodeid == own[0].nodeid}
    for service in (row for row in before if row.entity is Entity.INSTANCE and row.name in held):
        if cause := abandoned_move(amf, before, service):
            return f"{service.label} has gone back to {own[0].label}, which stays in service, because {cause}"
    return ""
