"""Requests that a task makes in its event loop, because the daemon answers them sooner than a thread starts.

A response has no descriptor, so the loop cannot watch for it.
"""

from __future__ import annotations

import contextlib
from typing import Final

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Override
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.waiting import ThreadWaiter

WAIT_TIME: Final = 0.001
"""The seconds for which one wait may block the event loop."""

WAITS_MAX: Final = 2
"""A call waits once for its turn on the connection, and once for its response."""


def can_call_briefly(connection: Connection) -> bool:
    """Return False behind an unanswered request, so that a daemon that hangs delays the loop only once."""
    return type(connection.waiter) is ThreadWaiter and not (connection.closed or connection.has_unanswered)


class BriefCall(deadline.Deadline):
    """One attempt at a request, which is its own deadline.  If it fails, a thread makes the ordinary call."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(None)
        self._connection = connection
        self._waits = 0
        self._has_succeeded = False

    def check(self) -> float:
        self._waits += 1
        if self._waits > WAITS_MAX:
            raise deadline.Expired(self)
        return WAIT_TIME

    def run(self, request: bytes) -> bool:
        """Return True if the daemon has accepted the request.  Otherwise it may still do so."""
        try:
            with Override(deadline.current, self):
                self._connection.call(request, on_response=self._on_response)
        except (deadline.Expired, IpcError):
            return False
        return self._has_succeeded

    def settle(self) -> bool:
        """Wait for the response if the request was sent.  Return True if the daemon has accepted it."""
        if self._waits:
            with contextlib.suppress(IpcError):
                self._connection.settle()
        return self._has_succeeded

    def _on_response(self, response: bytes) -> None:
        self._has_succeeded = RESPONSE_HEADER.unpack(response).error == CsError.OK
