"""Requests of local clients to the message service: validate each, then answer it or multicast it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from aisexec.services.base.calls import request_table, requested_name, with_client_state
from aisexec.services.base.client_waits import ClientWaits
from aisexec.services.base.outbox import Outbox
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Client, Context, Pipeline, Request
from aisexec.services.base.tickets import BlockedCall, Tickets
from aisexec.services.data.msg.codec import Function, pack_operation, pack_send
from aisexec.services.data.msg.connection import Connection, Opened
from aisexec.services.data.msg.held_requests import HeldRequests
from aisexec.services.data.msg.limits import (
    MSG_ASYNC_SENDERS,
    MSG_CALLS_MAX,
    MSG_IN_FLIGHT_MAX,
    MSG_OVERTAKEN_BYTES_MAX,
    MSG_OVERTAKEN_MAX,
    MSG_STREAM_SHARE,
    MSG_TRACKS_MAX,
    Limits,
)
from aisexec.services.data.msg.messages import (
    Close,
    GroupCreate,
    GroupDelete,
    GroupInsert,
    GroupRemove,
    Open,
    Operation,
    Purge,
    SetRetention,
    SetThresholds,
    Unlink,
)
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.queries import Queries
from aisexec.services.data.msg.queue import Area, Queue
from aisexec.services.data.msg.reader import Get, Reader
from aisexec.services.data.msg.reading import SECOND, Reading, received
from aisexec.services.data.msg.request_reply import ReplyWaits
from aisexec.services.data.msg.results import Pending, Results
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.tracking import Tracking
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.msg import (
    CALLS,
    MSG_BROWSE_REQUEST,
    MSG_GET_MANY_REQUEST,
    MSG_GET_REQUEST,
    MSG_GROUP_CREATE_REQUEST,
    MSG_LIMIT_REQUEST,
    MSG_MEMBER_REQUEST,
    MSG_NAME_REQUEST,
    MSG_OPEN_REQUEST,
    MSG_QUEUE_REQUEST,
    MSG_REPLY_REQUEST,
    MSG_RETENTION_REQUEST,
    MSG_SEND_REQUEST,
    MSG_THRESHOLDS_REQUEST,
    MSG_THRESHOLDS_RESPONSE,
    MSG_TIMEOUT,
    MSG_TRACK_REQUEST,
    MSG_WAIT_REQUEST,
    PRIORITIES,
    MsgAckFlag,
    MsgCreationFlag,
    MsgLimit,
    MsgOpenFlag,
    MsgOpenRequest,
    MsgPolicy,
    MsgRequest,
    MsgThresholdsResponse,
)
from aisexec_ipc.layouts.sa import NAME_MAX
from aisexec_ipc.limits import LONG_PAYLOAD

OPEN_FLAGS = int(
    MsgOpenFlag.CREATE | MsgOpenFlag.RECEIVE_CALLBACK | MsgOpenFlag.EMPTY | MsgOpenFlag.DURABLE
)

_NEVER_WAITING = frozenset({MsgRequest.QUEUE_CLOSE, MsgRequest.WAIT, MsgRequest.GIVE_UP})
"""The immediate requests that need no quorum. A waiting call that receives is held by `Reading`."""
_NAMED: Mapping[MsgRequest, Callable[[bytes], Operation]] = {
    MsgRequest.QUEUE_UNLINK: Unlink,
    MsgRequest.GROUP_DELETE: GroupDelete,
    MsgRequest.PURGE: Purge,
}
_send_head = MSG_SEND_REQUEST.struct.unpack_from
_get_head = MSG_GET_REQUEST.struct.unpack_from
_get_many_head = MSG_GET_MANY_REQUEST.struct.unpack_from
_wait_head = MSG_WAIT_REQUEST.struct.unpack_from
_WAITING_SIZE = MSG_GET_MANY_REQUEST.size + MSG_TIMEOUT.size
_ACK_FLAGS = int(MsgAckFlag.DELIVERED)

Handler = Callable[[Connection, bytes], None]


class Requests:
    """Handles the requests of all local clients, and answers them when their operations are applied."""

    def __init__(self, context: Context, table: Table, outbox: Outbox, limits: Limits) -> None:
        self._context = context
        self._table = table
        self._outbox = outbox
        self.limits = limits
        self.persistence: Persistence | None = None
        """The persistence layer, or None on a node without the durable service."""
        self.connections: dict[int, Connection] = {}
        self.waiters: dict[int, Pipeline] = {}
        """The connections that have waited for a ticket. They only continue calls of other connections."""
        self._tickets = Tickets[BlockedCall](context)
        self.waits = ClientWaits(context)
        self.reading = Reading(
            context,
            outbox,
            self._tickets,
            self.waits,
            lambda serial: table.opened.get(Key(context.nodeid, serial)),
        )
        self.reply_waits = ReplyWaits(context, outbox, self._tickets)
        self.tracking = Tracking(context, table, self.connections)
        self._queries = Queries(context, table, self._waiting_for)
        self.results = Results(context, table, self.connections, self.reading, self.reply_waits, self.waits)
        self.results.close = lambda serial: self.submit(Close(serial))
        self._pending = self.results.pending
        self._answer, self._answer_number = self.results.answer, self.results.answer_number
        self.held = HeldRequests(context, self.waits)
        self.sent = 0

    def handlers(self) -> Mapping[int, Request]:
        immediate: dict[MsgRequest, Handler] = {
            MsgRequest.QUEUE_OPEN: self._on_open,
            MsgRequest.QUEUE_OPEN_ASYNC: self._on_open,
            MsgRequest.QUEUE_CLOSE: self._on_close,
            MsgRequest.RETENTION_TIME_SET: self._on_retention_time_set,
            MsgRequest.QUEUE_UNLINK: self._on_named,
            MsgRequest.GROUP_CREATE: self._on_group_create,
            MsgRequest.GROUP_INSERT: self._on_group_member,
            MsgRequest.GROUP_REMOVE: self._on_group_member,
            MsgRequest.GROUP_DELETE: self._on_named,
            MsgRequest.SEND: self._on_send,
            MsgRequest.SEND_ASYNC: self._on_send,
            MsgRequest.SEND_RECEIVE: self._on_send,
            MsgRequest.REPLY: self._on_reply,
            MsgRequest.REPLY_ASYNC: self._on_reply,
            MsgRequest.THRESHOLDS_SET: self._on_thresholds_set,
            MsgRequest.PURGE: self._on_named,
            MsgRequest.WAIT: self._on_wait,
            MsgRequest.GIVE_UP: self._on_give_up,
        }
        deferrable: dict[MsgRequest, Handler] = {
            MsgRequest.STATUS_GET: self._on_status_get,
            MsgRequest.GROUP_TRACK: self._on_group_track,
            MsgRequest.GROUP_TRACK_STOP: self._on_group_track_stop,
            MsgRequest.GET_MANY: self._on_get_many,
            MsgRequest.CANCEL: self._on_cancel,
            MsgRequest.THRESHOLDS_GET: self._on_thresholds_get,
            MsgRequest.LIMIT_GET: self._on_limit_get,
            MsgRequest.LIST: self._on_list,
            MsgRequest.LIST_GROUPS: self._on_list,
            MsgRequest.BROWSE: self._on_browse,
        }
        handlers = immediate | {number: self._deferring(handler) for number, handler in deferrable.items()}
        handlers[MsgRequest.GET] = self._overtaking(self._deferring(self._on_get))
        served = {
            number: with_client_state(self._context, self.connections.__getitem__, handler)
            for number, handler in handlers.items()
        }
        for number in immediate.keys() - _NEVER_WAITING:
            served[number] = self.held.needing_quorum(number, served[number])
        return request_table(served, CALLS)

    # Connections.

    def connected(self, client: Client) -> None:
        self.connections[client.id] = Connection(client)

    def disconnected(self, client: Client) -> None:
        """Close a departed client's queues and cancel its waiting calls."""
        conn = self.connections.pop(client.id)
        conn.has_left = True
        conn.behind.clear()
        self.held.take(client.id)
        self.waiters.pop(client.id, None)
        self._queries.forget(client.id)
        self._drop_call(self._tickets.on_disconnect(client.id))
        self.reading.end_held(lambda held: held.client == client.id)
        for ticket in tuple(self._tickets.made_by(client.id)):
            self._drop_call(ticket)
        for opened in conn.opens.values():
            self.reading.end(opened.serial)
            self.submit(Close(opened.serial), Pending(conn, MsgRequest.QUEUE_CLOSE))
        for name in list(conn.tracks):
            self.tracking.forget_unused(name)

    def _drop_call(self, ticket: int) -> None:
        call = self._tickets.get(ticket)
        if isinstance(call, Get):
            self.reading.forget(ticket, call)
        elif call is not None:
            self._tickets.drop(ticket)
            if not call.outcome:
                self.reply_waits.cancel(ticket)

    def _deferring(self, handler: Handler) -> Handler:
        """Wrap a handler so that its requests wait until the client's asynchronous calls have finished."""

        def handle(conn: Connection, message: bytes) -> None:
            if conn.in_flight:
                conn.deferred.append(lambda: handler(conn, message))
            else:
                handler(conn, message)

        return handle

    def _overtaking(self, deferring: Handler) -> Handler:
        """Wrap the handler of GET, so that it does not wait for sends that cannot change its answer."""

        def handle(conn: Connection, message: bytes) -> None:
            if not conn.in_flight:
                self._on_get(conn, message)
                return
            reader = self._reader(conn, _get_head(message)[2])
            if reader is None or conn.stream is None or not self._may_overtake(reader, conn.stream):
                deferring(conn, message)
                return
            self._on_get(conn, message)
            if self._may_exceed(conn.stream, conn, 0.5):
                self.reading.send_removals()  # as `Reader.is_far_ahead` would demand after those sends
            self._context.expect_request()

        return handle

    def _may_overtake(self, reader: Reader, area: Area) -> bool:
        """Return whether a reader's next message precedes all that its own client is sending to `area`.

        The wait also paces a client that forwards messages to another queue, or whose ring or disks are slow.
        """
        conn, queue = reader.conn, reader.queue
        if conn.deferred or queue.durable or self.reading.removes_first or self.reading.paused:
            return False
        if conn.in_flight > MSG_OVERTAKEN_MAX or conn.in_flight * conn.longest > MSG_OVERTAKEN_BYTES_MAX:
            return False
        priority, stored = reader.first()
        return bool(stored) and area in queue.areas[priority:] and self._outbox.idle

    # Operations.

    def submit(self, operation: Operation, pending: Pending | None = None) -> int:
        """Multicast an operation and return its serial number. `pending` is answered on delivery."""
        serial = self._outbox.next_serial()
        if pending is not None:
            self._pending[serial] = pending
        safe = self.results.safe and pending is not None and pending.is_change
        packed = pack_operation(serial, self._context.wall_time, operation)
        self._outbox.submit([packed], safe=safe, serial=serial)
        return serial

    def end_waits(self) -> None:
        """Fail all changes that wait for quorum, because the node's lease has expired."""
        self.held.refuse_all()
        self.reading.refuse_all()
        changes = {serial for serial, pending in self._pending.items() if pending.is_change}
        self.results.fail_changes(unsent=self._outbox.withdraw(changes))

    # Queues.

    def _on_open(self, conn: Connection, message: bytes) -> None:
        request = MSG_OPEN_REQUEST.unpack(message)
        name = requested_name(request.name)
        durable = self._is_durable(name, request.open_flags)
        error = self._check_open(conn, request, name)
        if error is CsError.OK and durable:
            error = self._check_durable()
        if error is not CsError.OK:
            self._answer(conn, request.id, error)
            return
        if request.id == MsgRequest.QUEUE_OPEN_ASYNC:
            conn.stream = None
            conn.in_flight += 1
            self._answer(conn, request.id, CsError.OK)
        flags = request.open_flags | MsgOpenFlag.DURABLE * durable
        serial = self.submit(
            Open(name, conn.client.pid, flags, request.attributes), Pending(conn, request.id, request.queue)
        )
        conn.opens[request.queue] = Opened(serial, name, request.open_flags)

    def _is_durable(self, name: bytes, flags: int) -> bool:
        if flags & MsgOpenFlag.DURABLE:
            return True
        known = self._table.names.get(name)
        return self.persistence is not None and (
            (known is not None and known.durable) or self.persistence.is_durable(name)
        )

    def _is_work_queue(self, name: bytes) -> bool:
        queue = self._table.names.get(name)
        return queue is not None and queue.is_work_queue

    def _check_durable(self) -> CsError:
        if self.persistence is None:
            return CsError.NOT_SUPPORTED
        if self.persistence.may_change():
            return CsError.OK
        self.waits.note_refusal()
        return CsError.TRY_AGAIN

    def _check_open(self, conn: Connection, request: MsgOpenRequest, name: bytes) -> CsError:
        limits, attributes = self.limits, request.attributes
        if request.open_flags & ~OPEN_FLAGS:
            return CsError.BAD_FLAGS
        if not name or request.queue in conn.opens:
            return CsError.INVALID_PARAM
        if self._is_work_queue(name):
            return CsError.BAD_OPERATION
        if len(conn.opens) >= limits.opens:
            return CsError.NO_RESOURCES
        if request.open_flags & MsgOpenFlag.CREATE:
            if attributes.creation_flags & ~int(MsgCreationFlag.PERSISTENT):
                return CsError.BAD_FLAGS
            if attributes.retention_time < 0:
                return CsError.INVALID_PARAM
            if max(attributes.area_sizes) > limits.area_bytes:
                return CsError.TOO_BIG
            if sum(attributes.area_sizes) > limits.queue_bytes:
                return CsError.TOO_BIG
            if name not in self._table.names and len(self._table.queues) >= limits.queues:
                return CsError.NO_RESOURCES
        return CsError.TRY_AGAIN if self._outbox.full else CsError.OK

    def _on_close(self, conn: Connection, message: bytes) -> None:
        self.held.refuse(conn.client.id)  # a library closes the queue of an open that has timed out
        opened = conn.opens.pop(MSG_QUEUE_REQUEST.unpack(message).queue, None)
        if opened is None:
            self._answer(conn, MsgRequest.QUEUE_CLOSE, CsError.BAD_HANDLE)
            return
        self.reading.end(opened.serial)
        self.submit(Close(opened.serial), Pending(conn, MsgRequest.QUEUE_CLOSE))

    def _on_named(self, conn: Connection, message: bytes) -> None:
        """Handle a request whose only argument is a name: unlink, purge or group delete."""
        request = MSG_NAME_REQUEST.unpack(message)
        name = requested_name(request.name)
        queue = None if request.id == MsgRequest.GROUP_DELETE else self._table.names.get(name)
        self._submit_change(queue, _NAMED[MsgRequest(request.id)](name), Pending(conn, request.id))

    def _submit_change(self, queue: Queue | None, operation: Operation, pending: Pending) -> None:
        """Submit an operation that changes a queue, or refuse it if the disks could not commit it."""
        error = self._check_durable() if queue is not None and queue.durable else CsError.OK
        if error is CsError.OK:
            self.submit(operation, pending)
        else:
            self._answer(pending.conn, pending.request, error)

    def _on_retention_time_set(self, conn: Connection, message: bytes) -> None:
        request = MSG_RETENTION_REQUEST.unpack(message)
        opened = conn.opens.get(request.queue)
        if opened is None or request.retention_time <= 0:
            error = CsError.BAD_HANDLE if opened is None else CsError.INVALID_PARAM
            self._answer(conn, request.id, error)
            return
        queue = self._table.opened.get(Key(self._context.nodeid, opened.serial))
        operation = SetRetention(opened.serial, request.retention_time)
        self._submit_change(queue, operation, Pending(conn, request.id))

    def _on_thresholds_set(self, conn: Connection, message: bytes) -> None:
        request = MSG_THRESHOLDS_REQUEST.unpack(message)
        reader = self._reader(conn, request.queue)
        reached, available = request.thresholds
        if reader is None:
            self._answer(conn, request.id, CsError.BAD_HANDLE)
        elif any(
            not low <= high <= area.size
            for low, high, area in zip(available, reached, reader.queue.areas, strict=True)
        ):
            self._answer(conn, request.id, CsError.INVALID_PARAM)
        else:
            operation = SetThresholds(conn.opens[request.queue].serial, request.thresholds)
            self._submit_change(reader.queue, operation, Pending(conn, request.id))

    def _on_thresholds_get(self, conn: Connection, message: bytes) -> None:
        request = MSG_QUEUE_REQUEST.unpack(message)
        reader = self._reader(conn, request.queue)
        if reader is None:
            self._answer(conn, request.id, CsError.BAD_HANDLE)
            return
        size = MSG_THRESHOLDS_RESPONSE.size
        answer = MsgThresholdsResponse(request.id, size, CsError.OK, reader.queue.thresholds)
        self._context.respond(conn.client.id, MSG_THRESHOLDS_RESPONSE.pack(answer))

    # Groups.

    def _on_group_create(self, conn: Connection, message: bytes) -> None:
        request = MSG_GROUP_CREATE_REQUEST.unpack(message)
        name, groups = requested_name(request.name), self._table.groups
        if not name or request.policy not in tuple(MsgPolicy):
            self._answer(conn, request.id, CsError.INVALID_PARAM)
        elif name not in groups and len(groups) >= self.limits.groups:
            self._answer(conn, request.id, CsError.NO_RESOURCES)
        else:
            self.submit(GroupCreate(name, request.policy), Pending(conn, request.id))

    def _on_group_member(self, conn: Connection, message: bytes) -> None:
        request = MSG_MEMBER_REQUEST.unpack(message)
        kind = GroupInsert if request.id == MsgRequest.GROUP_INSERT else GroupRemove
        group, queue = requested_name(request.group), requested_name(request.queue)
        if kind is GroupInsert and self._is_work_queue(queue):
            self._answer(conn, request.id, CsError.BAD_OPERATION)
            return
        self.submit(kind(group, queue, self.limits.queues_per_group), Pending(conn, request.id))

    def _on_group_track(self, conn: Connection, message: bytes) -> None:
        name = requested_name(MSG_TRACK_REQUEST.unpack(message).name)
        if len(conn.tracks) + len(conn.deleted) >= MSG_TRACKS_MAX and name not in conn.tracks:
            self._answer(conn, MsgRequest.GROUP_TRACK, CsError.NO_RESOURCES)
        else:
            self.tracking.track(conn, message, name)

    def _on_group_track_stop(self, conn: Connection, message: bytes) -> None:
        error, number = self.tracking.stop(conn, requested_name(MSG_NAME_REQUEST.unpack(message).name))
        self._answer_number(conn, MsgRequest.GROUP_TRACK_STOP, error, number)

    # Messages.

    def _on_send(self, conn: Connection, message: bytes) -> None:
        request, _, invocation, timeout, room, flags, *about, length, name = _send_head(message)
        _, _, size, sender_size, priority = about
        tail = (message if size < LONG_PAYLOAD else memoryview(message))[MSG_SEND_REQUEST.size :]
        if sender_size + size != len(tail):
            raise BadMessageError(f"message size {size} does not match a request of {len(message)} bytes")
        destination = name[:length]
        error = self._check_send(flags, priority, size, destination if length <= NAME_MAX else b"")
        if error is CsError.OK and request == MsgRequest.SEND_RECEIVE:
            error = self._check_request(conn, destination)
        if error is not CsError.OK:
            self._answer(conn, request, error)
            return
        is_silent = request == MsgRequest.SEND_ASYNC and not flags
        if is_silent and not self._has_ample_room(conn, destination, priority, size):
            request = MsgRequest.SEND  # no callback would report an error, so the answer must
            self.reading.send_removals()  # the messages that local clients have read must not take its room
        number, sender_id = invocation, 0
        if request == MsgRequest.SEND_RECEIVE:
            number = sender_id = self.reply_waits.begin(conn.client, timeout)
            ticket = received(request, CsError.OK, ticket=sender_id)
            self._context.respond(conn.client.id, ticket)
        elif request == MsgRequest.SEND_ASYNC:
            self._begin_async_send(conn, destination, priority, size, is_silent=is_silent)
            self._answer(conn, request, CsError.OK)
        self.sent += 1
        pending = Pending(conn, request, number, is_silent, destination)
        self._submit_message(pending, Function.SEND, room, sender_id, about, tail, destination)

    def _begin_async_send(
        self, conn: Connection, destination: bytes, priority: int, size: int, *, is_silent: bool
    ) -> None:
        """Count a send as in flight, and have the token wait for the next one unless a reader falls behind.

        A full queue refuses messages. So a stream runs faster only while it takes next to nothing of the room
        that a reader has for its own delays.
        """
        queue = None if destination in self._table.groups else self._table.names.get(destination)
        area = queue.areas[priority] if queue is not None and is_silent else None
        conn.stream = area if conn.stream is area or not conn.in_flight else None
        conn.longest = max(conn.longest, size) if conn.in_flight else size
        conn.in_flight += 1
        if queue is None or self._may_outrun_reader(conn, queue, priority):
            self._context.pace_clients()
        else:
            self._context.expect_request()

    def _may_outrun_reader(self, conn: Connection, queue: Queue, priority: int) -> bool:
        reader = self.reading.of(queue)
        has_other_reader = queue.opener is not None and (reader is None or reader.conn is not conn)
        return has_other_reader and self._may_exceed(queue.areas[priority], conn, MSG_STREAM_SHARE)

    def _may_exceed(self, area: Area, conn: Connection, share: float) -> bool:
        """Return whether a client's sends in flight could fill an area beyond this share."""
        size, messages = area.used + conn.in_flight * conn.longest, len(area.messages) + conn.in_flight
        return size > share * area.size or messages > share * self.limits.messages

    def _submit_message(
        self,
        pending: Pending,
        function: Function,
        room: int,
        sender_id: int,
        about: Sequence[int],
        tail: Buffer,
        destination: bytes = b"",
    ) -> None:
        """Multicast a Send or Reply. `about` is a MsgMessage; `tail` is the sender's name and the data."""
        serial = self._outbox.next_serial()
        self._pending[serial] = pending
        context = self._context
        head = (sender_id, context.wall_time, serial, context.nodeid, *about)
        parts = pack_send(function, destination, self.limits.messages, room, head, tail)
        self._outbox.submit(parts, safe=self.results.safe, serial=serial)

    def _check_send(self, flags: int, priority: int, size: int, destination: bytes) -> CsError:
        if flags & ~_ACK_FLAGS:
            return CsError.BAD_FLAGS
        if priority >= PRIORITIES or not destination:
            return CsError.INVALID_PARAM
        if size > self.limits.message_bytes:
            return CsError.TOO_BIG
        table = self._table
        if destination not in table.names and destination not in table.groups and not self._pending:
            return CsError.NOT_EXIST
        if table.bytes + size > self.limits.bytes:
            return CsError.NO_RESOURCES
        if table.is_durable(destination) and not self._may_merge:
            error = self._check_durable()
            if error is not CsError.OK:
                return error
        is_busy = len(self._pending) >= MSG_IN_FLIGHT_MAX or self._outbox.full
        return CsError.TRY_AGAIN if is_busy else CsError.OK

    def _has_ample_room(self, conn: Connection, destination: bytes, priority: int, size: int) -> bool:
        """Return whether a client's sends in flight and this one fit MSG_ASYNC_SENDERS times."""
        count = MSG_ASYNC_SENDERS * (conn.in_flight + 1)
        longest = max(conn.longest, size) if conn.in_flight else size
        return self._table.has_room(destination, priority, count * longest, self.limits.messages - count + 1)

    @property
    def _may_merge(self) -> bool:
        """True while a merge may still add queues: during a membership change."""
        return not self._table.synchronised

    def _check_request(self, conn: Connection, destination: bytes) -> CsError:
        group = self._table.groups.get(destination)
        if group is not None and group.policy == MsgPolicy.BROADCAST:
            return CsError.INVALID_PARAM
        return CsError.NO_RESOURCES if self._has_too_many_calls(conn) else CsError.OK

    def _on_reply(self, conn: Connection, message: bytes) -> None:
        request = MSG_REPLY_REQUEST.unpack(message)
        about = request.message
        tail = (message if about.data_size < LONG_PAYLOAD else memoryview(message))[MSG_REPLY_REQUEST.size :]
        if about.sender_size + about.data_size != len(tail):
            raise BadMessageError(f"reply size {about.data_size} does not match the request's length")
        error = CsError.OK
        if request.flags & ~_ACK_FLAGS:
            error = CsError.BAD_FLAGS
        elif not request.sender_id:
            error = CsError.INVALID_PARAM  # only a message of SEND_RECEIVE has a sender id
        elif about.data_size > self.limits.message_bytes:
            error = CsError.TOO_BIG
        elif self._outbox.full:
            error = CsError.TRY_AGAIN
        elif request.id == MsgRequest.REPLY_ASYNC and not request.flags and not self._may_merge:
            error = CsError.OK if request.sender_id in self._table.awaited else CsError.NOT_EXIST
        if error is not CsError.OK:
            self._answer(conn, request.id, error)
            return
        if request.id == MsgRequest.REPLY_ASYNC:
            conn.stream = None
            conn.in_flight += 1
            self._answer(conn, request.id, CsError.OK)
        pending = Pending(conn, request.id, request.invocation, not request.flags)
        self._submit_message(pending, Function.REPLY, 0, request.sender_id, about, tail)

    def _reader(self, conn: Connection, number: int) -> Reader | None:
        opened = conn.opens.get(number)
        return None if opened is None else self.reading.get(opened.serial)

    def _on_get(self, conn: Connection, message: bytes) -> None:
        _, _, number, timeout, room = _get_head(message)
        reader, until = self._reader(conn, number), self._context.now + timeout / SECOND
        if reader is None:
            self._answer_get(conn, CsError.BAD_HANDLE)
        elif self.reading.removes_first and self._cannot_remove(reader):
            self.waits.note_refusal()
            self._answer_get(conn, CsError.TRY_AGAIN)
        elif self.reading.take(reader, conn.client.id, room, until):
            pass
        elif timeout <= 0 and not self.reading.is_blocked(reader):  # a library retries a direct TRY_AGAIN
            self._answer_get(conn, CsError.TIMEOUT)
        elif self._has_too_many_calls(conn):
            self._answer_get(conn, CsError.NO_RESOURCES)
        else:
            self.reading.wait(reader, conn.client.id, room, until)

    def _cannot_remove(self, reader: Reader) -> bool:
        """Return True if only a lack of working disks would keep a removal from being committed."""
        is_served = reader.queue.durable and not self.reading.is_blocked(reader)
        return is_served and self._check_durable() is not CsError.OK

    def _on_get_many(self, conn: Connection, message: bytes) -> None:
        request, _, number, most = _get_many_head(message)
        reader, timeout = self._reader(conn, number), 0
        if reader is None:
            self._answer(conn, request, CsError.BAD_HANDLE)
            return
        if len(message) == _WAITING_SIZE and not self._has_too_many_calls(conn):
            (timeout,) = MSG_TIMEOUT.unpack_from(message, _WAITING_SIZE - MSG_TIMEOUT.size)
        self.reading.take_many(reader, conn.client.id, most, timeout / SECOND)

    def _answer_get(self, conn: Connection, error: CsError) -> None:
        self._context.respond(conn.client.id, received(MsgRequest.GET, error))

    def _on_wait(self, conn: Connection, message: bytes) -> None:
        _, _, ticket = _wait_head(message)
        if conn.client.id not in self.waiters:
            self.waiters[conn.client.id] = Pipeline(conn.client.pid)
        call = self._tickets.claim(conn.client, ticket)
        if call is None:
            self._context.respond(conn.client.id, received(MsgRequest.WAIT, CsError.NOT_EXIST))
        elif isinstance(call, Get) and not call.outcome:
            self.reading.serve(call.reader)

    def _has_too_many_calls(self, conn: Connection) -> bool:
        return len(self._tickets.made_by(conn.client.id)) >= MSG_CALLS_MAX

    def _on_give_up(self, conn: Connection, message: bytes) -> None:
        ticket = MSG_WAIT_REQUEST.unpack(message).ticket
        call, pid = self._tickets.get(ticket), conn.client.pid
        self.reading.end_held(lambda held: held.ticket == ticket and held.reader.conn.client.pid == pid)
        error = CsError.NOT_EXIST
        if isinstance(call, Get) and call.client.pid == pid and ticket in call.reader.waiting:
            if call.waiter:
                self.reading.end_wait(ticket, call, CsError.INTERRUPT)
            else:
                self.reading.forget(ticket, call)
            error = CsError.OK
        self._answer(conn, MsgRequest.GIVE_UP, error)

    def _on_cancel(self, conn: Connection, message: bytes) -> None:
        reader = self._reader(conn, MSG_QUEUE_REQUEST.unpack(message).queue)
        error = CsError.BAD_HANDLE
        if reader is not None:
            error = CsError.OK if self.reading.interrupt(reader) else CsError.NOT_EXIST
        self._answer(conn, MsgRequest.CANCEL, error)

    # Queries.

    def _on_status_get(self, conn: Connection, message: bytes) -> None:
        queue = self._table.names.get(requested_name(MSG_NAME_REQUEST.unpack(message).name))
        if queue is None:
            self._answer(conn, MsgRequest.STATUS_GET, CsError.NOT_EXIST)
        else:
            self._queries.status(conn.client.id, queue)

    def _on_limit_get(self, conn: Connection, message: bytes) -> None:
        limits, wanted = self.limits, MSG_LIMIT_REQUEST.unpack(message).limit
        number = {
            MsgLimit.PRIORITY_AREA_SIZE: limits.area_bytes,
            MsgLimit.QUEUE_SIZE: limits.queue_bytes,
            MsgLimit.NUM_QUEUES: limits.queues,
            MsgLimit.NUM_QUEUE_GROUPS: limits.groups,
            MsgLimit.NUM_QUEUES_PER_GROUP: limits.queues_per_group,
            MsgLimit.MESSAGE_SIZE: limits.message_bytes,
            MsgLimit.REPLY_SIZE: limits.message_bytes,
        }.get(wanted)  # type: ignore[call-overload]
        error = CsError.INVALID_PARAM if number is None else CsError.OK
        self._answer_number(conn, MsgRequest.LIMIT_GET, error, number or 0)

    def _on_list(self, conn: Connection, message: bytes) -> None:
        self._queries.list_entries(conn.client.id, message)

    def _on_browse(self, conn: Connection, message: bytes) -> None:
        request = MSG_BROWSE_REQUEST.unpack(message)
        queue = self._table.names.get(requested_name(request.name))
        if queue is None:
            self._answer(conn, MsgRequest.BROWSE, CsError.NOT_EXIST)
        else:
            self._queries.browse(conn.client.id, queue, message)

    def _waiting_for(self, queue: Queue) -> int:
        reader = self.reading.of(queue)
        return 0 if reader is None else len(reader.waiting)
