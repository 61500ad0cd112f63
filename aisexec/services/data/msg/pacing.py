"""Sends the notices that other clients cause no faster than their own client reads."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.data.msg.connection import Connection
from aisexec.services.data.msg.limits import MSG_NOTICE_BYTES_AHEAD
from aisexec_ipc.limits import QUEUE_OVERHEAD

POLL_INTERVAL: Final = 0.01
"""The seconds between two checks whether a client has read."""


class Pacer:
    """Counts the notices of each connection. A sender that finds no room waits, and keeps only its state."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def has_room(self, conn: Connection) -> bool:
        """Return whether another notice may be sent now."""
        context = self._context
        # The backlog lacks the events of the current turn, so a turn gets at most one allowance.
        is_due = conn.allowance <= 0 and conn.allowed_at < context.now
        if is_due and context.queued_bytes(conn.client.id) < MSG_NOTICE_BYTES_AHEAD:
            conn.allowance, conn.allowed_at = MSG_NOTICE_BYTES_AHEAD, context.now
        return conn.allowance > 0

    def send(self, conn: Connection, notice: bytes) -> None:
        conn.allowance -= len(notice) + QUEUE_OVERHEAD
        self._context.event(conn.client.id, notice)

    def wait(self, conn: Connection, key: int | bytes, resume: Callable[[], None]) -> None:
        """Call `resume` when there is room, unless `key` has left `conn.behind` by then."""
        conn.behind[key] = resume
        self._poll_later(conn)

    def _poll_later(self, conn: Connection) -> None:
        if conn.behind and not conn.is_polled:
            conn.is_polled = True
            self._context.call_later(POLL_INTERVAL, lambda: self._poll(conn))

    def _poll(self, conn: Connection) -> None:
        conn.is_polled = False
        while conn.behind and self.has_room(conn):
            conn.behind.pop(next(iter(conn.behind)))()
        self._poll_later(conn)
