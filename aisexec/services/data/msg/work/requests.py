"""Requests of local clients about work queues. A request that cannot be sent now fails with TRY_AGAIN."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from aisexec.services.base.calls import request_table, requested_name, with_client_state
from aisexec.services.base.outbox import Outbox
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Client, Context, Request
from aisexec.services.data.msg.limits import MSG_CALLS_MAX, MSG_IN_FLIGHT_MAX, MSG_MOVES_MAX
from aisexec.services.data.msg.queue import DELAYED
from aisexec.services.data.msg.requests import Requests
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.work.holds import has_room
from aisexec.services.data.msg.work.jobs import PRIORITY, work_queue
from aisexec.services.data.msg.work.messages import DETAILS, OUTCOMES, Declare, Put, Requeue, Worker
from aisexec.services.data.msg.work.replica import Replica
from aisexec.services.data.msg.work.workers import Session, Workers, notify
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response
from aisexec_ipc.layouts.msg import MSG_LIST_RESPONSE, MSG_NAME_REQUEST, MsgListResponse
from aisexec_ipc.layouts.msg_work import (
    BACKOFF,
    CALLS,
    DELAY_MAX,
    FEATURE_LEVEL,
    HOLDER,
    JOB_COUNTS,
    PREFETCH_MAX,
    TAG,
    WORK_CALL_REQUEST,
    WORK_OPEN_REQUEST,
    WorkNotice,
    WorkOpenRequest,
    WorkOutcome,
    WorkRequest,
    batch_sizes,
    is_backoff,
    split_milliseconds,
    unpack_tags,
)
from aisexec_ipc.layouts.sa import NAME_MAX, TIME_END


class WorkRequests:
    """Validates the requests of local clients, and reports the results of their operations."""

    def __init__(
        self, context: Context, table: Table, outbox: Outbox, calls: Requests, replica: Replica
    ) -> None:
        self._context = context
        self._table = table
        self._outbox = outbox
        self._calls = calls
        self._replica = replica
        self.workers = replica.workers = Workers(context, replica)
        replica.on_result = self._on_result
        self._pending: dict[int, tuple[int, int, int]] = {}
        """The client, call number and count of serial numbers of each Declare, Put and Requeue in flight."""
        self._in_flight = 0
        """The sum of those counts."""
        self._unconfirmed: list[tuple[int, int]] = []
        """The operations that succeeded as the ring broke. They are answered in the next ring with quorum."""
        self._reported_quorum = False

    @property
    def has_unanswered(self) -> bool:
        """True if a local client waits for the result of an operation. A wait for jobs does not count."""
        return bool(self._pending) or self.workers.has_unsettled

    @property
    def has_unfinished(self) -> bool:
        """True if the daemon's exit would leave a put in doubt, or could fail a delivery."""
        return self.has_unanswered or any(session.has_asked for session in self.workers.sessions.values())

    def handlers(self) -> Mapping[int, Request]:
        def handle(method: Callable[[int, bytes], None]) -> Callable[[Client, bytes], None]:
            return with_client_state(self._context, int, method)

        calls = {number: handle(partial(self._on_call, number)) for number in WorkRequest}
        calls[WorkRequest.OPEN] = self._on_open
        calls[WorkRequest.HOLDERS] = handle(self._on_holders)
        return {
            number: request if request.answered else request._replace(refuse=self._refuse)
            for number, request in request_table(calls, CALLS).items()
        }

    def _refuse(self, client: Client, message: bytes) -> None:
        _, _, call, _ = WORK_CALL_REQUEST.struct.unpack_from(message)
        notify(self._context, client.id, WorkNotice.RESULT, call=call, error=CsError.ACCESS)

    def _on_open(self, client: Client, message: bytes) -> None:
        with_client_state(self._context, int, partial(self._open, client.pid))(client, message)

    def _open(self, pid: int, client: int, message: bytes) -> None:
        request = WORK_OPEN_REQUEST.unpack(message)
        details = DETAILS.pack(pid, *_backoff_in(message))
        name, dead_letter = requested_name(request.name), requested_name(request.dead_letter)
        persistence, limits = self._calls.persistence, self._calls.limits
        largest = min(limits.area_bytes, limits.queue_bytes)
        error = CsError.OK
        if not _is_valid(request, name, dead_letter) or client in self.workers.sessions:
            error = CsError.INVALID_PARAM
        elif request.capacity > largest:
            error = CsError.TOO_BIG
        elif request.durable and persistence is None:
            error = CsError.NOT_SUPPORTED
        self._context.respond(client, pack_response(WorkRequest.OPEN, error))
        if error is not CsError.OK:
            return
        self._report(client)
        names = [queue_name for queue_name in (name, dead_letter) if queue_name]
        is_configured = persistence is not None and any(map(persistence.is_durable, names))
        durable = bool(request.durable) or is_configured
        error = self._check_declare(names, durable=durable)
        if error is not CsError.OK:
            notify(self._context, client, WorkNotice.RESULT, call=request.call, error=error)
            return
        serial = self._begin(client, request.call, serials=2)
        worker = Worker(Key(self._context.nodeid, serial), name, request.max_deliveries, dead_letter, details)
        self.workers.add(Session(client, worker, request.prefetch, request.ack_timeout / 1e9))
        capacity = request.capacity or largest
        declare = Declare(serial, self._context.wall_time, name, dead_letter, capacity, durable)
        self._replica.submit(declare, safe=self._calls.results.safe)

    def _check_declare(self, names: list[bytes], *, durable: bool) -> CsError:
        new = sum(name not in self._table.names for name in names)
        if new and len(self._table.queues) + new > self._calls.limits.queues:
            return CsError.NO_RESOURCES
        self._replica.say_hello(is_needed=True)
        return self._check_available(durable=durable)

    def _check_available(self, *, durable: bool) -> CsError:
        persistence = self._calls.persistence
        lacks_durable_state = durable and persistence is not None and not persistence.may_change()
        if lacks_durable_state or not self._replica.is_available:
            if lacks_durable_state or not self._replica.has_quorum:
                self._calls.waits.note_refusal()
            return CsError.TRY_AGAIN
        is_busy = self._in_flight >= MSG_IN_FLIGHT_MAX or self._outbox.full
        return CsError.TRY_AGAIN if is_busy or self.workers.is_closed else CsError.OK

    def _begin(self, client: int, call: int, *, serials: int) -> int:
        """Reserve consecutive serial numbers for a call's operation, and return the first."""
        serial = self._outbox.next_serial()
        if serials > 1:
            self._outbox.skip_serials(serial + serials - 1)
        self._pending[serial] = client, call, serials
        self._in_flight += serials
        return serial

    def _on_call(self, request: WorkRequest, client: int, message: bytes) -> None:
        _, _, call, number = WORK_CALL_REQUEST.struct.unpack_from(message)
        session, body = self.workers.sessions.get(client), message[WORK_CALL_REQUEST.size :]
        error = CsError.OK
        if session is None:
            error = CsError.BAD_HANDLE
        elif request is WorkRequest.PUT:
            error = self._put(session, call, batch_sizes(body, number), body)
        elif request is WorkRequest.WANT:
            self.workers.want(session, call)
        elif request is WorkRequest.SETTLE:
            if number >= len(OUTCOMES):
                raise BadMessageError(f"unknown outcome {number} of a job")
            self.workers.settle(session, call, OUTCOMES[number], unpack_tags(body))
        elif request is not WorkRequest.CANCEL:
            error = self._on_feature(request, session, call, number, body)
        elif len(session.cancels) >= MSG_CALLS_MAX:
            error = CsError.NO_RESOURCES
        else:
            self.workers.cancel(session, call)
        if error is not CsError.OK:
            notify(self._context, client, WorkNotice.RESULT, call=call, error=error)

    def _on_feature(
        self, request: WorkRequest, session: Session, call: int, number: int, body: bytes
    ) -> CsError:
        """Handle one of the less frequent requests."""
        if request is WorkRequest.EXTEND:
            # It involves no other node, and a worker that keeps a job must always be able to end that.
            milliseconds, tag = split_milliseconds(body, 0, TIME_END)
            if len(tag) != TAG.size:
                raise BadMessageError(f"EXTEND has a tag of {len(tag)} bytes")
            seconds = milliseconds / 1000 or session.ack_timeout
            self.workers.extend(session, call, TAG.unpack(tag)[0], seconds, may_shorten=bool(number))
            return CsError.OK
        if request is WorkRequest.UNCOUNT:
            self.workers.uncount(session, unpack_tags(body))
            return CsError.OK
        if request is WorkRequest.RETURN:
            self.workers.return_skipped(session, unpack_tags(body))
            return CsError.OK
        if request is WorkRequest.REQUEUE:
            return self._requeue(session, call, body, number)
        if request is WorkRequest.COUNT:
            return self._count(session, call)
        delay, rest = split_milliseconds(body, 1, DELAY_MAX)
        if request is WorkRequest.PUT_DELAYED:
            return self._put(session, call, batch_sizes(rest, number), rest, delay)
        self.workers.settle(session, call, WorkOutcome.REJECTED, unpack_tags(rest), delay)
        return CsError.OK

    def _count(self, session: Session, call: int) -> CsError:
        name = session.worker.name
        if not self._replica.is_available or self._replica.is_blocked(name):
            return CsError.TRY_AGAIN  # this node's copy of the queue or of its holds may be out of date
        if (queue := work_queue(self._table, name)) is None:
            return CsError.NOT_EXIST
        held = self._replica.holds.count(queue)
        waiting, delayed = len(queue.areas[PRIORITY].messages) - held, len(queue.areas[DELAYED].messages)
        notify(self._context, session.client, WorkNotice.COUNTS, body=JOB_COUNTS.pack(waiting, delayed, held))
        notify(self._context, session.client, WorkNotice.RESULT, call=call)
        return CsError.OK

    def _on_holders(self, client: int, message: bytes) -> None:
        """List a queue's holds. MSG_HELD_MAX of them fit into one response."""
        queue = work_queue(self._table, requested_name(MSG_NAME_REQUEST.unpack(message).name))
        now, items = self._context.now, []
        for ident, hold in ({} if queue is None else self._replica.holds.of_queue(queue)).items():
            age = min(max(0, int(1000 * (now - hold.since))), TIME_END)
            items.append(ident + HOLDER.pack(hold.worker.key.nodeid, hold.worker.pid, age))
        size = MSG_LIST_RESPONSE.size + sum(map(len, items))
        head = MsgListResponse(WorkRequest.HOLDERS, size, CsError.OK, len(items))
        self._context.respond(client, MSG_LIST_RESPONSE.pack(head) + b"".join(items))

    def _requeue(self, session: Session, call: int, dead_letter: bytes, most: int) -> CsError:
        if len(dead_letter) > NAME_MAX:
            raise BadMessageError(f"REQUEUE has a name of {len(dead_letter)} bytes")
        dead = work_queue(self._table, dead_letter)
        if (error := self._check_available(durable=dead is not None and dead.durable)) is not CsError.OK:
            return error
        if dead is None:
            return CsError.NOT_EXIST
        if most:
            serial = self._begin(session.client, call, serials=1)
            self._replica.submit(Requeue(serial, session.worker.name, dead_letter, min(most, MSG_MOVES_MAX)))
        else:
            count = len(dead.areas[PRIORITY].messages)
            notify(self._context, session.client, WorkNotice.RESULT, call=call, number=count)
        return CsError.OK

    def _put(
        self, session: Session, call: int, sizes: tuple[int, ...], batch: bytes, delay: int = 0
    ) -> CsError:
        name, limits, size = session.worker.name, self._calls.limits, sum(sizes)
        queue = work_queue(self._table, name)
        if max(sizes) > limits.message_bytes:
            return CsError.TOO_BIG
        if (error := self._check_available(durable=queue is not None and queue.durable)) is not CsError.OK:
            return error
        if queue is None:
            return CsError.NOT_EXIST
        if max(sizes) > queue.areas[PRIORITY].size:
            return CsError.TOO_BIG
        if not has_room(queue, len(sizes), size):
            self._calls.results.full += 1
            return CsError.QUEUE_FULL
        if self._table.bytes + size > limits.bytes:
            return CsError.NO_RESOURCES
        self._calls.sent += len(sizes)
        serial = self._begin(session.client, call, serials=len(sizes))
        # Without a disk to wait for, only safe delivery lets an acknowledged job outlast this node.
        put = Put(serial, self._context.wall_time, name, sizes, batch, delay)
        self._replica.submit(put, safe=not queue.durable)
        return CsError.OK

    def _on_result(self, serial: int, error: CsError, number: int) -> None:
        if error is CsError.OK and not self._replica.is_agreed:
            self._unconfirmed.append((serial, number))
            return
        client, call, serials = self._pending.pop(serial, (0, 0, 0))
        self._in_flight -= serials
        session = self.workers.sessions.get(client)
        if session is not None:
            if error is not CsError.OK and session.worker.key.serial == serial:
                self.workers.remove(client)  # the client may repeat its OPEN
            notify(self._context, client, WorkNotice.RESULT, call=call, error=error, number=number)

    def confirm(self) -> None:
        """Answer the calls that succeeded as the ring broke, if all members of a new ring have the jobs."""
        if self._unconfirmed and self._replica.is_agreed:
            waiting, self._unconfirmed = self._unconfirmed, []
            for serial, number in waiting:
                session = self.workers.sessions.get(self._pending.get(serial, (0, 0, 0))[0])
                if session is not None and self._replica.is_incomplete(session.worker.name):
                    self._unconfirmed.append((serial, number))
                else:
                    self._on_result(serial, CsError.OK, number)

    def resume(self) -> None:
        """Continue after a change of quorum, or of the members that lack message contents."""
        if self._reported_quorum != self._replica.has_quorum:
            self._reported_quorum = self._replica.has_quorum
            for client in self.workers.sessions:
                self._report(client)
        self._replica.say_hello()
        self._replica.delays.resume()
        self.workers.resume()

    def _report(self, client: int) -> None:
        notify(self._context, client, WorkNotice.QUORUM, number=self._replica.has_quorum)
        notify(self._context, client, WorkNotice.FEATURES, number=FEATURE_LEVEL)


def _backoff_in(message: bytes) -> tuple[float, float]:
    """Return the back-off in an OPEN request, or zeros if it has none. Raises BadMessageError."""
    if len(message) < WORK_OPEN_REQUEST.size + BACKOFF.size:
        return 0.0, 0.0
    first, longest = BACKOFF.unpack_from(message, WORK_OPEN_REQUEST.size)
    if not is_backoff(first, longest):
        raise BadMessageError(f"OPEN has a back-off from {first} to {longest} seconds")
    return first, longest


def _is_valid(request: WorkOpenRequest, name: bytes, dead_letter: bytes) -> bool:
    has_names = name not in (b"", dead_letter) and bool(dead_letter) == bool(request.max_deliveries)
    return has_names and 0 < request.prefetch <= PREFETCH_MAX and request.ack_timeout > 0
