"""Reports the results of this node's operations to their clients, once no ring change can undo them."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Final

from aisexec.services.base.client_waits import ClientWaits
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.connection import Connection
from aisexec.services.data.msg.reading import Reading
from aisexec.services.data.msg.request_reply import ReplyWaits
from aisexec.services.data.msg.table import Table
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.msg import (
    MSG_DELIVERED_NOTICE,
    MSG_NUMBER_RESPONSE,
    MSG_OPENED_NOTICE,
    MSG_RECEIVED_NOTICE,
    MsgDeliveredNotice,
    MsgNotice,
    MsgNumberResponse,
    MsgOpenedNotice,
    MsgOpenFlag,
    MsgReceivedNotice,
    MsgRequest,
)
from aisexec_ipc.ratelimit import RateLimit
from aisexec_ipc.structure import NamedTuple

LOG_INTERVAL: Final = 60.0
"""The shortest time in seconds between two log lines about the dropped messages of one queue."""

_ASYNC = frozenset({MsgRequest.QUEUE_OPEN_ASYNC, MsgRequest.SEND_ASYNC, MsgRequest.REPLY_ASYNC})
_OPENING = frozenset({MsgRequest.QUEUE_OPEN, MsgRequest.QUEUE_OPEN_ASYNC})
_REPLIES = frozenset({MsgRequest.REPLY, MsgRequest.REPLY_ASYNC})
_DONE: Mapping[int, bytes] = {number: pack_response(number, CsError.OK) for number in MsgRequest}


class Pending(NamedTuple):
    """A client's request whose operation is in flight."""

    conn: Connection
    request: int
    number: int = 0
    """A value that depends on the request.

    It is the queue handle for an open, the invocation for an asynchronous send or reply, and the sender id
    for saMsgMessageSendReceive.
    """
    silent: bool = False
    """True if the client did not ask for a delivery notification."""
    destination: bytes = b""
    """The queue or group of a send."""

    @property
    def is_change(self) -> bool:
        """False for a close, which needs no quorum. The loss of its node would close the queue, too."""
        return self.request != MsgRequest.QUEUE_CLOSE


class Results:
    """The unanswered operations of local clients."""

    close: Callable[[int], object]
    """Multicasts the Close for the serial number of an Open."""

    def __init__(
        self,
        context: Context,
        table: Table,
        connections: Mapping[int, Connection],
        reading: Reading,
        reply_waits: ReplyWaits,
        waits: ClientWaits,
    ) -> None:
        self._context = context
        self._table = table
        self._connections = connections
        self._reading = reading
        self._reply_waits = reply_waits
        self._waits = waits
        self.safe = True
        """True with `guarantee: safe`: a change is acknowledged only when all members have it."""
        self.waits_for_quorum = False
        self.pending: dict[int, Pending] = {}
        """The operations in flight, by serial number."""
        self._delayed: list[tuple[int, Pending, CsError, int]] = []
        """Results that are withheld until a ring has quorum, and all its members have all messages.

        They belong to safe changes delivered during a membership change, and to changes in flight when
        quorum was lost.
        """
        self.full = 0
        """Counts the sends that failed with QUEUE_FULL."""
        self.dropped = 0
        """Counts the sends that were answered with OK and then failed, without a notification."""
        self._drop_lines = RateLimit(LOG_INTERVAL)
        self.late = 0
        """Counts the replies that arrived after their caller had stopped waiting."""

    @property
    def has_unanswered(self) -> bool:
        """True if an operation of a local client is in flight, or its result is withheld."""
        return bool(self.pending or self._delayed)

    def answer(self, conn: Connection, request: int, error: CsError) -> None:
        answer = _DONE[request] if error is CsError.OK else pack_response(request, error)
        self._context.respond(conn.client.id, answer)

    def answer_number(self, conn: Connection, request: int, error: CsError, number: int) -> None:
        answer = MsgNumberResponse(request, MSG_NUMBER_RESPONSE.size, error, number)
        self._context.respond(conn.client.id, MSG_NUMBER_RESPONSE.pack(answer))

    def done(self, serial: int, error: CsError, number: int = 0) -> None:
        """Report a local operation's result, or delay it if other members may lack the change."""
        pending = self.pending.pop(serial, None)
        if pending is None:
            return
        if error is not CsError.OK:
            if error is CsError.TRY_AGAIN:  # durable state is unavailable
                self._waits.note_refusal()
            self.full += error is CsError.QUEUE_FULL
            self.late += error is CsError.NOT_EXIST and pending.request in _REPLIES
        if (self.waits_for_quorum if self._table.synchronised else self.safe) and pending.is_change:
            self._delayed.append((serial, pending, error, number))
        else:
            self._report(serial, pending, error, number)

    def time_out(self, serial: int) -> None:
        """Answer an operation whose commit is overdue. An open waits on, since it has taken the queue."""
        pending = self.pending.get(serial)
        if pending is not None and pending.request not in _OPENING:
            self.done(serial, CsError.TIMEOUT)

    def release_delayed(self) -> None:
        """Send the delayed results, now that all members have all messages."""
        delayed, self._delayed = self._delayed, []
        for result in delayed:
            self._report(*result)

    def fail_changes(self, unsent: Container[int]) -> None:
        """Answer all changes: with TRY_AGAIN if they are `unsent`, else with TIMEOUT, as they may count."""
        delayed, self._delayed = self._delayed, []
        changes = [(serial, pending) for serial, pending, _, _ in delayed]
        changes += [(serial, pending) for serial, pending in self.pending.items() if pending.is_change]
        for serial, pending in changes:
            self.pending.pop(serial, None)
            self._waits.note_refusal()
            self._report(serial, pending, CsError.TRY_AGAIN if serial in unsent else CsError.TIMEOUT, 0)

    def _report(self, serial: int, pending: Pending, error: CsError, number: int) -> None:
        conn, request = pending.conn, pending.request
        if error is not CsError.OK and pending.silent and request == MsgRequest.SEND_ASYNC:
            self._note_drop(pending, error)
        if conn.client.id not in self._connections:
            return
        if request in _OPENING:
            self._report_open(serial, pending, error)
        elif request in _ASYNC:
            self._notify_delivered(pending, error)
        elif request == MsgRequest.SEND_RECEIVE:
            self._report_request(pending.number, error)
        elif request == MsgRequest.PURGE:
            self.answer_number(conn, request, error, number)
        else:
            self.answer(conn, request, error)
        if request in _ASYNC:
            conn.in_flight -= 1
            assert conn.in_flight >= 0, "an asynchronous call finished twice"
            if not conn.in_flight:
                conn.stream = None  # it would keep the messages of a deleted queue
            while conn.deferred and not conn.in_flight:
                conn.deferred.popleft()()

    def _note_drop(self, pending: Pending, error: CsError) -> None:
        self.dropped += 1
        if self._drop_lines.allow(pending.destination, self._context.now) is not None:
            self._context.log(
                LOG_WARNING,
                f"An asynchronous send of process {pending.conn.client.pid} to"
                f" {pending.destination.decode(errors='replace')!r} failed with {error.name} after its call"
                " had returned. stats.msg.dropped counts such messages."
                " To learn of each failure, pass SA_MSG_MESSAGE_DELIVERED_ACK or use saMsgMessageSend",
            )

    def _report_request(self, sender_id: int, error: CsError) -> None:
        """End the wait for a reply if its request has failed."""
        if error is not CsError.OK:
            self._reply_waits.end(sender_id, error)
        if error is CsError.TIMEOUT:
            self._reply_waits.cancel(sender_id)

    def _notify_delivered(self, pending: Pending, error: CsError) -> None:
        if not pending.silent:
            size = MSG_DELIVERED_NOTICE.size
            delivered = MsgDeliveredNotice(MsgNotice.DELIVERED, size, error, pending.number)
            self._context.event(pending.conn.client.id, MSG_DELIVERED_NOTICE.pack(delivered))

    def _report_open(self, serial: int, pending: Pending, error: CsError) -> None:
        """Report the result of an open, and create the queue's reader."""
        conn, number = pending.conn, pending.number
        wanted = conn.opens.get(number)
        if wanted is None or wanted.serial != serial:
            self._answer_open(pending, error)  # the client has closed the queue, so a Close is in flight
            return
        if error is CsError.OK and Key(self._context.nodeid, serial) not in self._table.opened:
            error = CsError.BUSY  # a merge has given the queue to another reader
        self._answer_open(pending, error)
        if error is not CsError.OK:
            del conn.opens[number]
            if error is CsError.TIMEOUT:
                self.close(serial)
            return
        notice = b""
        if wanted.flags & MsgOpenFlag.RECEIVE_CALLBACK:
            size = MSG_RECEIVED_NOTICE.size
            notice = MSG_RECEIVED_NOTICE.pack(MsgReceivedNotice(MsgNotice.RECEIVED, size, CsError.OK, number))
        self._reading.begin(serial, conn, notice)

    def _answer_open(self, pending: Pending, error: CsError) -> None:
        if pending.request == MsgRequest.QUEUE_OPEN:
            self.answer(pending.conn, pending.request, error)
        else:
            opened = MsgOpenedNotice(MsgNotice.OPENED, MSG_OPENED_NOTICE.size, error, pending.number)
            self._context.event(pending.conn.client.id, MSG_OPENED_NOTICE.pack(opened))
