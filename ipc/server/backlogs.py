"""The requests that the server still handles after their client has disconnected.

A library reports a multicast or an event as sent as soon as it is in the request ring.  So the connection of
a client that disconnects stays open until the server has taken these requests, which are its backlog.  Every
other request has a response, and its caller never learned of a success.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec_ipc._ring import RingError
from aisexec_ipc.layouts import cpg, evs, evt, lck
from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.limits import READ_BYTES_MAX
from aisexec_ipc.server.connection import Connection

REPORTED_AS_SENT: Final[Mapping[str, frozenset[int]]] = {
    cpg.SERVICE_NAME: frozenset({cpg.CpgRequest.MCAST}),
    evs.SERVICE_NAME: frozenset({evs.EvsRequest.MCAST_JOINED, evs.EvsRequest.MCAST_GROUPS}),
    evt.SERVICE_NAME: frozenset({evt.EvtRequest.PUBLISH_SILENTLY}),
}
"""The ids of the requests that a backlog consists of, by service.  Other services are never kept waiting."""

CLOSED_AFTER: Final[Mapping[str, str]] = {lck.SERVICE_NAME: evt.SERVICE_NAME}
"""The locks of a process that has ended pass on after its events, unless these have to wait for room."""


def is_being_served(conn: Connection) -> bool:
    """Return True if a connection has requests left that wait only for their turn."""
    if conn.stopped:
        return False
    try:
        return bool(conn.held) or conn.request_ring.pending() > 0
    except RingError:
        return False


def load_next(conn: Connection, count: int) -> bool:
    """Put the next part of a disconnected client's backlog into `conn.held`.  Return False at its end.

    At most `count` requests are read.  The part is empty if none of them belongs to the backlog.
    """
    kept = REPORTED_AS_SENT.get(conn.service)
    if kept is None:
        return False
    messages = conn.held or _read(conn, count)
    conn.held = [
        message
        for message in messages
        if len(message) >= REQUEST_HEADER.size and REQUEST_HEADER.unpack(message).id in kept
    ]
    return bool(messages)


def _read(conn: Connection, count: int) -> list[bytes]:
    """Read from the ring without regard to the socket, whose notifications a reset may have discarded."""
    try:
        messages = conn.request_ring.read_many(count, READ_BYTES_MAX) or conn.request_ring.read_many(1)
    except RingError:
        return []  # the client has damaged its own ring
    conn.stats.requests += len(messages)
    return messages
