"""Ends the waits of a client that may no longer use queues. Its open queues and held jobs stay.

With `removal: first`, a `get` whose message has already left the queue waits until quorum returns, even if
the queue is closed meanwhile.
"""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.data.msg.requests import Requests
from aisexec.services.data.msg.work.workers import Workers
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response


def end_waits(context: Context, calls: Requests, workers: Workers, client: int) -> None:
    """Refuse the client's waiting calls, and stop its tracking of groups."""
    conn = calls.connections[client]
    while conn.deferred:
        conn.deferred.popleft()
        context.respond(client, pack_response(0, CsError.ACCESS))
    calls.reading.end_held(lambda held: held.reader.conn is conn)
    for opened in conn.opens.values():
        if (reader := calls.reading.get(opened.serial)) is not None:
            for ticket, call in list(reader.waiting.items()):
                calls.reading.end_wait(ticket, call, CsError.ACCESS)
    calls.reply_waits.cancel_all(client)
    for name in list(conn.tracks):
        calls.tracking.stop(conn, name)
    workers.refuse_want(client)
