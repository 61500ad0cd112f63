"""A connection for lease queries alone, so that a program's lock requests cannot delay them."""

from __future__ import annotations

import contextlib
import errno
import math
import time
from collections.abc import Callable
from typing import Any, Final

from aisexec_ipc import deadline
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.waiting import Waiter
from libais.lck._codec import LEASE_QUERY
from libais.lck._lease import start_in_background
from libais.limits import RETRY_PAUSE_MAX

CONNECT_INTERVAL: Final = 5.0
"""The seconds for which one attempt to connect may last, and after which a failed one is repeated."""


class LeaseConnection:
    """Opens only after a query has timed out behind other requests, so most handles never pay for it.

    Until then, and whenever it fails, the queries use the handle's connection.
    """

    def __init__(self, shared: Connection, connect: Callable[[], Connection], waiter: Waiter) -> None:
        self._shared = shared
        self._connect = connect
        self._waiter = waiter
        self._own: Connection | None = None
        self._next_attempt = -math.inf

    def query(self, on_response: Callable[[bytes], object], query_shared: Callable[[], object]) -> None:
        """Pass a lease query's response to `on_response`.  `query_shared` uses the handle's connection."""
        while (own := self._own) is not None and not self._shared.is_broken:
            try:
                response = own.call(LEASE_QUERY, on_response=on_response)
                if RESPONSE_HEADER.unpack(response).error == CsError.OK:
                    return
            except IpcError as error:
                if error.errno != errno.EAGAIN:
                    self.close()
                    break
            deadline.check()
            self._waiter.sleep(RETRY_PAUSE_MAX)  # the daemon refuses requests during a membership change
        call_lock: Any = self._shared._call_lock
        is_busy = call_lock.locked() or self._shared.has_unanswered
        try:
            query_shared()
        except deadline.Expired:
            if is_busy or call_lock.locked():
                self._open_in_background()
            raise

    def _open_in_background(self) -> None:
        """Connecting can take longer than a query may, and must not hold up the report of a loss."""
        if self._own is None and (now := time.monotonic()) >= self._next_attempt:
            self._next_attempt = now + CONNECT_INTERVAL
            with contextlib.suppress(RuntimeError):  # no thread can be started
                start_in_background(self._open, self._waiter)

    def _open(self) -> None:
        try:
            with deadline.suspended(), deadline.Deadline(CONNECT_INTERVAL):
                self._adopt(self._connect())
        except (IpcError, deadline.Expired):
            pass  # the daemon hangs, has exited, or has reached its limit of connections

    def _adopt(self, connection: Connection) -> None:
        # The lease of another daemon says nothing about this handle's locks.
        if connection.server_pid != self._shared.server_pid or self._own is not None:
            connection.close()
            return
        self._own = connection
        if self._shared.is_broken:  # the handle's `close` may have missed this connection
            self.close()

    def close(self) -> None:
        """Close the connection, if there is one."""
        if (own := self._own) is not None:
            own.close()
            self._own = None
