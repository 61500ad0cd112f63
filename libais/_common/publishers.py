"""Orders the events that this process has published before its releases of locks.

An event is sent without a response, and on another connection than a release, which could overtake it.  All
events of the process count, because a leader's helper threads and tasks do not hold its lock.
"""

from __future__ import annotations

import errno
import weakref
from typing import Final

from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from libais.limits import RETRY_PAUSE_MAX

_connections: Final[set[weakref.ref[Connection]]] = set()
"""The connections to the event service.  Unlike a WeakSet, this can be copied while other threads connect."""


def add(connection: Connection) -> None:
    """Register a connection to the event service."""
    _connections.add(weakref.ref(connection, _connections.discard))


def unconfirmed(neighbour: Connection) -> list[Connection]:
    """Return the connections to the daemon of `neighbour` whose events that daemon may not have queued."""
    return [
        connection
        for reference in _connections.copy()
        if (connection := reference()) is not None
        and connection.unconfirmed
        and connection.server_pid == neighbour.server_pid
        and not connection.closed
    ]


def confirm(neighbour: Connection) -> None:
    """Wait until the daemon of `neighbour` has queued all events so far, or has gone.  Raises `Expired`."""
    for connection in unconfirmed(neighbour) if _connections else ():
        while not try_confirm(connection):
            neighbour.waiter.sleep(RETRY_PAUSE_MAX)


def try_confirm(connection: Connection) -> bool:
    """Wait for the response to a request that changes nothing.  Return False if there is no room for it."""
    from aisexec_ipc.layouts.evt import EvtRequest  # imported late: most programs with locks publish nothing

    try:
        connection.call(REQUEST_HEADER.pack(RequestHeader(EvtRequest.LIMIT_GET, REQUEST_HEADER.size)))
    except IpcError as error:
        return error.errno != errno.EAGAIN
    return True
