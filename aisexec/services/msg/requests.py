"""What programs of this node ask of the message service: checked, then answered or ordered of all nodes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from aisexec.services.base import Client, Context, Request
from aisexec.services.calls import for_program, request_table
from aisexec.services.messages import exec_id
from aisexec.services.msg.asking import Asking
from aisexec.services.msg.keeping import Keeping
from aisexec.services.msg.limits import MSG_CALLS_MAX, MSG_TRACKS_MAX, Limits
from aisexec.services.msg.messages import MSG_SEND, SERVICE, Function, pack_op
from aisexec.services.msg.program import Opened, Program
from aisexec.services.msg.queries import Queries
from aisexec.services.msg.queue import Queue
from aisexec.services.msg.reading import SECOND, Get, Reader, Reading, received
from aisexec.services.msg.table import Table
from aisexec.services.msg.tracking import Tracking
from aisexec.services.outbox import Outbox
from aisexec.services.serials import Key
from aisexec.services.tickets import Awaited, Tickets
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response
from aisexec_ipc.layouts.msg import (
    CALLS,
    MSG_ATTRIBUTES,
    MSG_BROWSE_REQUEST,
    MSG_DELIVERED_NOTICE,
    MSG_GET_MANY_REQUEST,
    MSG_GET_REQUEST,
    MSG_GROUP_CREATE_REQUEST,
    MSG_LIMIT_REQUEST,
    MSG_LIST_REQUEST,
    MSG_MEMBER_REQUEST,
    MSG_NAME_REQUEST,
    MSG_NUMBER_RESPONSE,
    MSG_OPEN_REQUEST,
    MSG_OPENED_NOTICE,
    MSG_QUEUE_REQUEST,
    MSG_RECEIVED_NOTICE,
    MSG_REPLY_REQUEST,
    MSG_RETENTION_REQUEST,
    MSG_SEND_REQUEST,
    MSG_THRESHOLDS,
    MSG_THRESHOLDS_REQUEST,
    MSG_THRESHOLDS_RESPONSE,
    MSG_TRACK_REQUEST,
    MSG_WAIT_REQUEST,
    PRIORITIES,
    MsgAckFlag,
    MsgCreationFlag,
    MsgDeliveredNotice,
    MsgLimit,
    MsgNotice,
    MsgNumberResponse,
    MsgOpenedNotice,
    MsgOpenFlag,
    MsgOpenRequest,
    MsgPolicy,
    MsgReceivedNotice,
    MsgRequest,
    MsgThresholdsResponse,
)
from aisexec_ipc.layouts.sa import NAME_MAX, SaName, name_of

OPEN_FLAGS = int(
    MsgOpenFlag.CREATE | MsgOpenFlag.RECEIVE_CALLBACK | MsgOpenFlag.EMPTY | MsgOpenFlag.DURABLE
)

_ASYNC = frozenset({MsgRequest.QUEUE_OPEN_ASYNC, MsgRequest.SEND_ASYNC, MsgRequest.REPLY_ASYNC})
_SENDING = frozenset({MsgRequest.SEND, MsgRequest.SEND_ASYNC})
_REPLIES = frozenset({MsgRequest.REPLY, MsgRequest.REPLY_ASYNC})
_NAMED = {
    MsgRequest.QUEUE_UNLINK: Function.UNLINK,
    MsgRequest.GROUP_DELETE: Function.GROUP_DELETE,
    MsgRequest.PURGE: Function.PURGE,
}
_DONE: Mapping[int, bytes] = {number: pack_response(number, CsError.OK) for number in MsgRequest}
_send_head = MSG_SEND_REQUEST.struct.unpack_from
_get_head = MSG_GET_REQUEST.struct.unpack_from
_pack_send = MSG_SEND.struct.pack

Handler = Callable[[Program, bytes], None]


class Pending(NamedTuple):
    """An operation that is under way, for a program that waits for its outcome."""

    program: Program
    request: int
    number: int = 0
    """The program's for the queue that it opens, or its invocation; or the sender id of who is asked."""
    silent: bool = False
    """It does not want to hear of it."""


class Requests:
    """Those of all clients."""

    def __init__(self, context: Context, table: Table, outbox: Outbox, limits: Limits) -> None:
        self._context = context
        self._table = table
        self._outbox = outbox
        self.limits = limits
        self.keeping: Keeping | None = None
        """None: nothing can be durable."""
        self.safe = False
        """Messages are in a queue when all nodes have them."""
        self.programs: dict[int, Program] = {}
        self._tickets = Tickets[Awaited](context)
        self.reading = Reading(
            context, outbox, self._tickets, lambda serial: table.opened.get(Key(context.nodeid, serial))
        )
        self.asking = Asking(context, outbox, self._tickets)
        self.tracking = Tracking(context, table, self.programs)
        self._queries = Queries(context, table, self._waiting_for)
        self._pending: dict[int, Pending] = {}
        self._unsafe: list[tuple[Pending, CsError, int]] = []
        """What is to be safe, and of which others may have to hear when the nodes have agreed; and what was
        on its way when quorum was lost."""
        self.sent = 0
        self.full = 0
        """Messages that found no room."""
        self.late = 0
        """Replies for which nobody waited any more."""

    def handlers(self) -> Mapping[int, Request]:
        """Library calls by id."""
        ordered: dict[MsgRequest, Handler] = {
            MsgRequest.QUEUE_OPEN: self._open,
            MsgRequest.QUEUE_OPEN_ASYNC: self._open,
            MsgRequest.QUEUE_CLOSE: self._close,
            MsgRequest.RETENTION_TIME_SET: self._retention_time_set,
            MsgRequest.QUEUE_UNLINK: self._named,
            MsgRequest.GROUP_CREATE: self._group_create,
            MsgRequest.GROUP_INSERT: self._group_member,
            MsgRequest.GROUP_REMOVE: self._group_member,
            MsgRequest.GROUP_DELETE: self._named,
            MsgRequest.SEND: self._send,
            MsgRequest.SEND_ASYNC: self._send,
            MsgRequest.SEND_RECEIVE: self._send,
            MsgRequest.REPLY: self._reply,
            MsgRequest.REPLY_ASYNC: self._reply,
            MsgRequest.THRESHOLDS_SET: self._thresholds_set,
            MsgRequest.PURGE: self._named,
            MsgRequest.WAIT: self._wait,
            MsgRequest.GIVE_UP: self._give_up,
        }
        answered_here: dict[MsgRequest, Handler] = {
            MsgRequest.STATUS_GET: self._status_get,
            MsgRequest.GROUP_TRACK: self._group_track,
            MsgRequest.GROUP_TRACK_STOP: self._group_track_stop,
            MsgRequest.GET: self._get,
            MsgRequest.GET_MANY: self._get_many,
            MsgRequest.CANCEL: self._cancel,
            MsgRequest.THRESHOLDS_GET: self._thresholds_get,
            MsgRequest.LIMIT_GET: self._limit_get,
            MsgRequest.LIST: self._list,
            MsgRequest.LIST_GROUPS: self._list,
            MsgRequest.BROWSE: self._browse,
        }
        handlers = ordered | {number: self._behind(handler) for number, handler in answered_here.items()}
        served = {
            number: for_program(self._context, self.programs.__getitem__, handler)
            for number, handler in handlers.items()
        }
        return request_table(served, CALLS)

    # Clients.

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self.programs[client.id] = Program(client)

    def disconnected(self, client: Client) -> None:
        """It is gone, and closes what it had open; what it waited for nobody wants any more."""
        program = self.programs.pop(client.id)
        self._drop_call(self._tickets.hung_up(client.id))
        self.reading.end_held(lambda held: held.client == client.id)
        for ticket in tuple(self._tickets.made_by(client.id)):
            self._drop_call(ticket)
        for opened in program.opens.values():
            self.reading.end(opened.serial)
            self.order(Function.CLOSE, Pending(program, MsgRequest.QUEUE_CLOSE), about=opened.serial)
        for name in list(program.tracks):
            self.tracking.forget_unused(name)

    def _drop_call(self, ticket: int) -> None:
        call = self._tickets.get(ticket)
        if isinstance(call, Get):
            self.reading.forget(ticket, call)
        elif call is not None:
            self._tickets.drop(ticket)
            if not call.outcome:
                self.asking.give_up(ticket)

    def _answer(self, program: Program, request: int, error: CsError) -> None:
        answer = _DONE[request] if error is CsError.OK else pack_response(request, error)
        self._context.respond(program.client.id, answer)

    def _answer_number(self, program: Program, request: int, error: CsError, number: int) -> None:
        answer = MsgNumberResponse(request, MSG_NUMBER_RESPONSE.size, error, number)
        self._context.respond(program.client.id, MSG_NUMBER_RESPONSE.pack(answer))

    def _behind(self, handler: Handler) -> Handler:
        """A request that is answered from what is known here waits for what its program has begun."""

        def handle(program: Program, message: bytes) -> None:
            if program.under_way:
                program.put_off.append(lambda: handler(program, message))
            else:
                handler(program, message)

        return handle

    # Operations.

    def order(self, function: Function, pending: Pending | None = None, **what: Any) -> int:
        """An operation of all nodes; the answer to who waits for it comes when it is carried out."""
        serial = self._outbox.next_serial()
        if pending is not None:
            self._pending[serial] = pending
        self._outbox.submit([pack_op(function, serial, self._context.wall_time, **what)])
        return serial

    def done(self, serial: int, error: CsError, number: int = 0) -> None:
        """One of ours was carried out, or refused."""
        pending = self._pending.pop(serial, None)
        if pending is None:
            return
        self.full += error is CsError.QUEUE_FULL
        self.late += error is CsError.NOT_EXIST and pending.request in _REPLIES
        breaking = self._table.breaking
        if (self.safe and pending.request in _SENDING) if breaking else self._outbox.closed:
            self._unsafe.append((pending, error, number))
        elif pending.program.client.id in self.programs:
            self._settle(pending, error, number)
            self._go_on(pending)

    def all_have_all(self) -> None:
        """Also what this node has sent while the ring broke, and may have been alone to get."""
        unsafe, self._unsafe = self._unsafe, []
        for pending, error, number in unsafe:
            if pending.program.client.id in self.programs:
                self._settle(pending, error, number)
                self._go_on(pending)

    def _settle(self, pending: Pending, error: CsError, number: int = 0) -> None:
        program, request = pending.program, pending.request
        if request in _ASYNC:
            self._tell(pending, error)
        elif request == MsgRequest.SEND_RECEIVE:
            if error is not CsError.OK:
                self.asking.end(pending.number, error)
        elif request == MsgRequest.PURGE:
            self._answer_number(program, request, error, number)
        else:
            self._answer(program, request, error)

    def _go_on(self, pending: Pending) -> None:
        """With what waited for this."""
        program = pending.program
        if pending.request in _ASYNC:
            program.under_way -= 1
            while program.put_off and not program.under_way:
                program.put_off.popleft()()

    def _tell(self, pending: Pending, error: CsError) -> None:
        """What came of a call that was answered before."""
        if pending.request == MsgRequest.QUEUE_OPEN_ASYNC:
            opened = MsgOpenedNotice(MsgNotice.OPENED, MSG_OPENED_NOTICE.size, error, pending.number)
            self._context.event(pending.program.client.id, MSG_OPENED_NOTICE.pack(opened))
        elif not pending.silent:
            size = MSG_DELIVERED_NOTICE.size
            delivered = MsgDeliveredNotice(MsgNotice.DELIVERED, size, error, pending.number)
            self._context.event(pending.program.client.id, MSG_DELIVERED_NOTICE.pack(delivered))

    # Queues.

    def _open(self, program: Program, message: bytes) -> None:
        request = MSG_OPEN_REQUEST.unpack(message)
        name = _name(request.name)
        durable = self._is_durable(name, request.open_flags)
        error = self._check_open(program, request, name)
        if error is CsError.OK and durable:
            error = self._check_durable()
        if error is not CsError.OK:
            self._answer(program, request.id, error)
            return
        if request.id == MsgRequest.QUEUE_OPEN_ASYNC:
            program.under_way += 1
            self._answer(program, request.id, CsError.OK)
        serial = self.order(
            Function.OPEN,
            Pending(program, request.id, request.queue),
            name=name,
            about=program.client.pid,
            detail=request.open_flags | MsgOpenFlag.DURABLE * durable,
            body=MSG_ATTRIBUTES.pack(request.attributes),
        )
        program.opens[request.queue] = Opened(serial, name, request.open_flags)

    def _is_durable(self, name: bytes, flags: int) -> bool:
        if flags & MsgOpenFlag.DURABLE:
            return True
        known = self._table.names.get(name)
        return self.keeping is not None and (
            (known is not None and known.durable) or self.keeping.is_durable(name)
        )

    def _check_durable(self) -> CsError:
        if self.keeping is None:
            return CsError.NOT_SUPPORTED
        return CsError.OK if self.keeping.may_change() else CsError.TRY_AGAIN

    def _check_open(self, program: Program, request: MsgOpenRequest, name: bytes) -> CsError:
        limits, attributes = self.limits, request.attributes
        if request.open_flags & ~OPEN_FLAGS:
            return CsError.BAD_FLAGS
        if not name or request.queue in program.opens:
            return CsError.INVALID_PARAM
        if len(program.opens) >= limits.opens:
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

    def opened(self, serial: int, error: CsError, queue: Queue | None) -> None:
        """Our OPEN was carried out; if the program has closed it, or has gone, its CLOSE is on the way."""
        pending = self._pending.pop(serial, None)
        if pending is None or pending.program.client.id not in self.programs:
            return
        program, number = pending.program, pending.number
        wanted = program.opens.get(number)
        if wanted is not None and wanted.serial != serial:
            wanted = None
        if wanted is not None and queue is None:
            del program.opens[number]
        self._settle(pending, error)
        if wanted is not None and queue is not None:
            notice = b""
            if wanted.flags & MsgOpenFlag.RECEIVE_CALLBACK:
                size = MSG_RECEIVED_NOTICE.size
                notice = MSG_RECEIVED_NOTICE.pack(
                    MsgReceivedNotice(MsgNotice.RECEIVED, size, CsError.OK, number)
                )
            self.reading.begin(serial, program, notice)
        self._go_on(pending)

    def _close(self, program: Program, message: bytes) -> None:
        opened = program.opens.pop(MSG_QUEUE_REQUEST.unpack(message).queue, None)
        if opened is None:
            self._answer(program, MsgRequest.QUEUE_CLOSE, CsError.BAD_HANDLE)
            return
        self.reading.end(opened.serial)
        self.order(Function.CLOSE, Pending(program, MsgRequest.QUEUE_CLOSE), about=opened.serial)

    def _named(self, program: Program, message: bytes) -> None:
        """About a queue, or a group, that has this name."""
        request = MSG_NAME_REQUEST.unpack(message)
        function = _NAMED[MsgRequest(request.id)]
        self.order(function, Pending(program, request.id), name=_name(request.name))

    def _retention_time_set(self, program: Program, message: bytes) -> None:
        request = MSG_RETENTION_REQUEST.unpack(message)
        opened = program.opens.get(request.queue)
        if opened is None or request.retention_time <= 0:
            error = CsError.BAD_HANDLE if opened is None else CsError.INVALID_PARAM
            self._answer(program, request.id, error)
            return
        self.order(
            Function.RETENTION,
            Pending(program, request.id),
            about=opened.serial,
            number=request.retention_time,
        )

    def _thresholds_set(self, program: Program, message: bytes) -> None:
        request = MSG_THRESHOLDS_REQUEST.unpack(message)
        reader = self._reader(program, request.queue)
        reached, available = request.thresholds
        if reader is None:
            self._answer(program, request.id, CsError.BAD_HANDLE)
        elif any(
            not low <= high <= area.size
            for low, high, area in zip(available, reached, reader.queue.areas, strict=True)
        ):
            self._answer(program, request.id, CsError.INVALID_PARAM)
        else:
            self.order(
                Function.THRESHOLDS,
                Pending(program, request.id),
                about=program.opens[request.queue].serial,
                body=MSG_THRESHOLDS.pack(request.thresholds),
            )

    def _thresholds_get(self, program: Program, message: bytes) -> None:
        request = MSG_QUEUE_REQUEST.unpack(message)
        reader = self._reader(program, request.queue)
        if reader is None:
            self._answer(program, request.id, CsError.BAD_HANDLE)
            return
        size = MSG_THRESHOLDS_RESPONSE.size
        answer = MsgThresholdsResponse(request.id, size, CsError.OK, reader.queue.thresholds)
        self._context.respond(program.client.id, MSG_THRESHOLDS_RESPONSE.pack(answer))

    # Groups.

    def _group_create(self, program: Program, message: bytes) -> None:
        request = MSG_GROUP_CREATE_REQUEST.unpack(message)
        name, groups = _name(request.name), self._table.groups
        if not name or request.policy not in tuple(MsgPolicy):
            self._answer(program, request.id, CsError.INVALID_PARAM)
        elif name not in groups and len(groups) >= self.limits.groups:
            self._answer(program, request.id, CsError.NO_RESOURCES)
        else:
            self.order(Function.GROUP_CREATE, Pending(program, request.id), name=name, detail=request.policy)

    def _group_member(self, program: Program, message: bytes) -> None:
        request = MSG_MEMBER_REQUEST.unpack(message)
        inserts = request.id == MsgRequest.GROUP_INSERT
        self.order(
            Function.GROUP_INSERT if inserts else Function.GROUP_REMOVE,
            Pending(program, request.id),
            name=_name(request.group),
            other=_name(request.queue),
            detail=self.limits.queues_per_group,
        )

    def _group_track(self, program: Program, message: bytes) -> None:
        name = _name(MSG_TRACK_REQUEST.unpack(message).name)
        if len(program.tracks) >= MSG_TRACKS_MAX and name not in program.tracks:
            self._answer(program, MsgRequest.GROUP_TRACK, CsError.NO_RESOURCES)
        else:
            self.tracking.track(program, message, name)

    def _group_track_stop(self, program: Program, message: bytes) -> None:
        error, number = self.tracking.stop(program, _name(MSG_NAME_REQUEST.unpack(message).name))
        self._answer_number(program, MsgRequest.GROUP_TRACK_STOP, error, number)

    # Messages.

    def _send(self, program: Program, message: bytes) -> None:
        request, _, invocation, timeout, room, flags, *about, length, name = _send_head(message)
        _, _, size, sender_size, priority = about
        tail = message[MSG_SEND_REQUEST.size :]
        if sender_size + size != len(tail):
            raise BadMessageError(f"message of {size} bytes in a request of {len(message)}")
        destination = name[:length]
        error = self._check_send(flags, priority, size, destination if length <= NAME_MAX else b"")
        if error is CsError.OK and request == MsgRequest.SEND_RECEIVE:
            error = self._check_ask(program, destination)
        elif error is CsError.OK and request == MsgRequest.SEND_ASYNC and not flags:
            error = self._check_unheard(program, destination, priority, size)
        if error is not CsError.OK:
            self._answer(program, request, error)
            return
        number, sender_id = invocation, 0
        if request == MsgRequest.SEND_RECEIVE:
            number = sender_id = self.asking.begin(program.client, timeout)
            ticket = received(request, CsError.OK, ticket=sender_id)
            self._context.respond(program.client.id, ticket)
        elif request == MsgRequest.SEND_ASYNC:
            program.under_way += 1
            self._answer(program, request, CsError.OK)
        self.sent += 1
        pending = Pending(program, request, number, not flags)
        self._order_message(pending, Function.SEND, room, sender_id, about, tail, destination)

    def _order_message(
        self,
        pending: Pending,
        function: Function,
        room: int,
        sender_id: int,
        about: Sequence[int],
        tail: bytes,
        destination: bytes = b"",
    ) -> None:
        """about: type, version, sizes and priority; tail: sender's name and data."""
        serial = self._outbox.next_serial()
        self._pending[serial] = pending
        head = _pack_send(
            exec_id(SERVICE, function),
            MSG_SEND.size + len(tail) + len(destination),
            room,
            self.limits.messages,
            len(destination),
            sender_id,
            self._context.wall_time,
            serial,
            self._context.nodeid,
            *about,
            0,
        )
        self._outbox.submit((head, tail, destination), safe=self.safe)

    def _check_send(self, flags: int, priority: int, size: int, destination: bytes) -> CsError:
        if flags & ~int(MsgAckFlag.DELIVERED):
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
        if table.is_durable(destination) and not self._agrees_anew:
            error = self._check_durable()
            if error is not CsError.OK:
                return error
        return CsError.TRY_AGAIN if self._outbox.full else CsError.OK

    def _check_unheard(self, program: Program, destination: bytes, priority: int, size: int) -> CsError:
        """Of what becomes of it later the program does not hear: so it is told now what is certain."""
        if self._agrees_anew:
            return CsError.OK
        error = self._table.refusal(destination, priority, size)
        if error is CsError.NOT_EXIST and any(one.name == destination for one in program.opens.values()):
            return CsError.OK  # it is about to open it
        return error

    @property
    def _agrees_anew(self) -> bool:
        """With other nodes, which may know more."""
        return self._table.breaking or self._outbox.closed

    def _check_ask(self, program: Program, destination: bytes) -> CsError:
        group = self._table.groups.get(destination)
        if group is not None and group.policy == MsgPolicy.BROADCAST:
            return CsError.INVALID_PARAM
        return CsError.NO_RESOURCES if self._waits_often(program) else CsError.OK

    def _reply(self, program: Program, message: bytes) -> None:
        request = MSG_REPLY_REQUEST.unpack(message)
        about = request.message
        tail = message[MSG_REPLY_REQUEST.size :]
        if about.sender_size + about.data_size != len(tail):
            raise BadMessageError(f"reply of {about.data_size} bytes in a request of {len(message)}")
        error = CsError.OK
        if request.flags & ~int(MsgAckFlag.DELIVERED):
            error = CsError.BAD_FLAGS
        elif about.data_size > self.limits.message_bytes:
            error = CsError.TOO_BIG
        elif self._outbox.full:
            error = CsError.TRY_AGAIN
        elif request.id == MsgRequest.REPLY_ASYNC and not request.flags and not self._agrees_anew:
            error = CsError.OK if request.sender_id in self._table.asked else CsError.NOT_EXIST
        if error is CsError.OK and request.id == MsgRequest.REPLY_ASYNC:
            program.under_way += 1
            self._answer(program, request.id, CsError.OK)
        if error is not CsError.OK:
            self._answer(program, request.id, error)
            return
        pending = Pending(program, request.id, request.invocation, not request.flags)
        self._order_message(pending, Function.REPLY, 0, request.sender_id, about, tail)

    def _reader(self, program: Program, number: int) -> Reader | None:
        opened = program.opens.get(number)
        return None if opened is None else self.reading.get(opened.serial)

    def _get(self, program: Program, message: bytes) -> None:
        _, _, number, timeout, room = _get_head(message)
        reader, until = self._reader(program, number), self._context.now + timeout / SECOND
        if reader is None:
            self._answer_get(program, CsError.BAD_HANDLE)
        elif self.reading.take(reader, program.client.id, room, until):
            pass
        elif timeout <= 0:
            self._answer_get(program, CsError.TIMEOUT)
        elif self._waits_often(program):
            self._answer_get(program, CsError.NO_RESOURCES)
        else:
            self.reading.wait(reader, program.client.id, room, until)

    def _get_many(self, program: Program, message: bytes) -> None:
        request = MSG_GET_MANY_REQUEST.unpack(message)
        reader = self._reader(program, request.queue)
        if reader is None:
            self._answer(program, request.id, CsError.BAD_HANDLE)
        else:
            self.reading.take_many(reader, program.client.id, request.most)

    def _answer_get(self, program: Program, error: CsError) -> None:
        self._context.respond(program.client.id, received(MsgRequest.GET, error))

    def _wait(self, program: Program, message: bytes) -> None:
        ticket = MSG_WAIT_REQUEST.unpack(message).ticket
        call = self._tickets.claim(program.client, ticket)
        if call is None:
            self._context.respond(program.client.id, received(MsgRequest.WAIT, CsError.NOT_EXIST))
        elif isinstance(call, Get) and not call.outcome:
            self.reading.serve(call.reader)

    def _waits_often(self, program: Program) -> bool:
        return len(self._tickets.made_by(program.client.id)) >= MSG_CALLS_MAX

    def _give_up(self, program: Program, message: bytes) -> None:
        ticket = MSG_WAIT_REQUEST.unpack(message).ticket
        call, pid = self._tickets.get(ticket), program.client.pid
        self.reading.end_held(lambda held: held.ticket == ticket and held.reader.program.client.pid == pid)
        error = CsError.NOT_EXIST
        if isinstance(call, Get) and call.client.pid == pid and not call.outcome:
            if call.waiter:
                self.reading.end_wait(ticket, call, CsError.INTERRUPT)
            else:
                self.reading.forget(ticket, call)
            error = CsError.OK
        self._answer(program, MsgRequest.GIVE_UP, error)

    def _cancel(self, program: Program, message: bytes) -> None:
        reader = self._reader(program, MSG_QUEUE_REQUEST.unpack(message).queue)
        error = CsError.BAD_HANDLE
        if reader is not None:
            error = CsError.OK if self.reading.interrupt(reader) else CsError.NOT_EXIST
        self._answer(program, MsgRequest.CANCEL, error)

    # Questions.

    def _status_get(self, program: Program, message: bytes) -> None:
        queue = self._table.names.get(_name(MSG_NAME_REQUEST.unpack(message).name))
        if queue is None:
            self._answer(program, MsgRequest.STATUS_GET, CsError.NOT_EXIST)
        else:
            self._queries.status(program.client.id, queue)

    def _limit_get(self, program: Program, message: bytes) -> None:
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
        self._answer_number(program, MsgRequest.LIMIT_GET, error, number or 0)

    def _list(self, program: Program, message: bytes) -> None:
        request = MSG_LIST_REQUEST.unpack(message)
        if request.id == MsgRequest.LIST:
            self._queries.list_queues(program.client.id, request.skip)
        else:
            self._queries.list_groups(program.client.id, request.skip)

    def _browse(self, program: Program, message: bytes) -> None:
        request = MSG_BROWSE_REQUEST.unpack(message)
        queue = self._table.names.get(_name(request.name))
        if queue is None:
            self._answer(program, MsgRequest.BROWSE, CsError.NOT_EXIST)
        else:
            self._queries.browse(program.client.id, queue, request)

    def _waiting_for(self, queue: Queue) -> int:
        reader = self.reading.of(queue)
        return 0 if reader is None else len(reader.waiting)


def _name(name: SaName) -> bytes:
    try:
        return name_of(name)
    except ValueError as error:
        raise BadMessageError(str(error)) from None
