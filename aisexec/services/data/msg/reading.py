"""Delivery of queued messages to local clients.

By default a client gets a message at once, and the removal is multicast a moment later, in a batch. With
`removal: first` the removal is delivered before the client gets the message. A message is only ever taken for
a client that is ready to receive it.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import count
from typing import Final

from aisexec.services.base.client_waits import ClientWaits
from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.outbox import Outbox
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.base.tickets import BlockedCall, Tickets
from aisexec.services.base.timers import Alarm
from aisexec.services.data.msg.codec import pack_taken
from aisexec.services.data.msg.connection import Connection
from aisexec.services.data.msg.items import MSG_STORED, data_size
from aisexec.services.data.msg.limits import MSG_MANY_BYTES_MAX, MSG_MANY_MAX
from aisexec.services.data.msg.messages import Epoch, Removal, Taken
from aisexec.services.data.msg.pacing import Pacer
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.reader import Get, HeldResponse, Reader, request_with
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import ANY_SIZE, MSG_RECEIVED_RESPONSE, MsgMessage, MsgRequest

REMOVAL_DELAY: Final = 0.005
"""Seconds for which removals are batched.

If this node fails within that time, the messages stay in the queue and are read a second time.
"""

SECOND = 10**9

_HEAD = MSG_RECEIVED_RESPONSE.offset_of("sender_id")
_head = struct.Struct("<i4xi4xi4xQ").pack
_response_head = RESPONSE_HEADER.struct.pack
_pack_received = MSG_RECEIVED_RESPONSE.struct.pack
NOTHING = MsgMessage(0, 0, 0, 0, 0)


def received(
    request: int, error: CsError, *, ticket: int = 0, stored: bytes = b"", message: MsgMessage = NOTHING
) -> bytes:
    """Encode the response to a receiving call: a message, an error, or a ticket to wait on."""
    if stored:
        return _head(request, _HEAD + len(stored), error, ticket) + stored
    return _pack_received(request, _HEAD + MSG_STORED.size, error, ticket, 0, 0, 0, 0, *message)


class Reading:
    """The readers of all queues that are open on this node."""

    def __init__(
        self,
        context: Context,
        outbox: Outbox,
        tickets: Tickets[BlockedCall],
        waits: ClientWaits,
        opened: Callable[[int], Queue | None],
    ) -> None:
        """Create the readers. `opened` returns the queue for the serial number of a local Open operation."""
        self._context = context
        self._pacer = Pacer(context)
        self._opened = opened
        self._outbox = outbox
        self._tickets = tickets
        self._waits = waits
        self._numbers = count(1)
        """Generates ticket numbers."""
        self._readers: dict[int, Reader] = {}
        self._taken: dict[Key, Reader] = {}
        """The readers that have read messages whose removal is not delivered yet, by queue."""
        self._held: dict[int, HeldResponse] = {}
        """The responses that wait for a removal, by the serial number of the removal's Taken message."""
        self._timeouts = Deadlines[int](context, self._on_timeout)
        self._alarm: Alarm | None = None
        self.epoch = Epoch(0, 0)
        self.persistence: Persistence | None = None
        self.paused = True
        """True during synchronisation, and while the node waits for quorum."""
        self._holds = False
        """True while calls wait for quorum. Their timeouts wait too, so that a short outage fails none."""
        self._refuses = False
        """True while calls get TRY_AGAIN, because the wait for quorum has outlasted the lease."""
        self.removes_first = False
        self.read = 0

    # Open queues.

    def __len__(self) -> int:
        return len(self._readers)

    def get(self, serial: int) -> Reader | None:
        """Return the reader for an Open operation's serial number, or None if the queue is no longer open."""
        return self._readers.get(serial)

    @property
    def waiting(self) -> int:
        """The number of local calls that wait for a message."""
        return sum(len(reader.waiting) for reader in self._readers.values())

    def of(self, queue: Queue) -> Reader | None:
        """Return a queue's reader, or None if no local client has the queue open."""
        opener = queue.opener
        if opener is None or opener.key.nodeid != self._context.nodeid:
            return None
        return self._readers.get(opener.key.serial)

    def begin(self, serial: int, conn: Connection, notice: bytes) -> None:
        """Create the reader of a newly opened queue.

        If `notice` is not empty, it is sent to the client for each message in the queue.
        """
        queue = self._opened(serial)  # a merge may have closed it while the open was being committed
        if queue is None:
            return
        reader = self._readers[serial] = Reader(serial, queue, conn, notice)
        self._announce(reader)

    def _announce(self, reader: Reader) -> None:
        """Notify a reader's client of each unread message that it has not been notified of yet."""
        if reader.notice:
            self._notify(reader, reader.unread - reader.announced)

    def _notify(self, reader: Reader, messages: int) -> None:
        conn = reader.conn
        for _ in range(messages):
            if not self._pacer.has_room(conn):
                self._pacer.wait(conn, reader.serial, partial(self._announce, reader))
                return
            reader.announced += 1
            self._pacer.send(conn, reader.notice)

    def arrived(self, queue: Queue) -> None:
        """Notify the local reader of a queue, if any, that a message has arrived."""
        reader = self.of(queue)
        if reader is None:
            return
        if reader.notice:
            self._notify(reader, 1)
        if reader.waiting:
            self.serve(reader)

    def end(self, serial: int) -> None:
        """Remove a reader. Its pending removals are multicast now, so that they precede the queue's Close."""
        reader = self._readers.pop(serial, None)
        if reader is not None:
            reader.conn.behind.pop(serial, None)
            self.interrupt(reader)
            if reader.queue.key in self._taken:
                self.send_removals()

    def interrupt(self, reader: Reader) -> bool:
        """End a reader's waiting calls with INTERRUPT, and return whether there were any."""
        self.end_held(lambda held: held.reader is reader)
        waiting = list(reader.waiting.items())
        for ticket, call in waiting:
            self.end_wait(ticket, call, CsError.INTERRUPT)
        return bool(waiting)

    def end_wait(self, ticket: int, call: Get, error: CsError) -> None:
        self._stop_waiting(call.reader, ticket)
        self._tickets.complete(ticket, received(MsgRequest.WAIT, error))

    # Receiving calls.

    def take(self, reader: Reader, client: int, room: int, until: float, ticket: int = 0) -> bool:
        """Answer a client with the next message and return True, or return False if there is no message.

        `until` is the call's deadline. `ticket` is its ticket if it has already waited, and otherwise 0.
        """
        request = request_with(ticket)
        priority, stored = self._next(reader)
        if not stored:
            reader.announced = 0  # a client that finds nothing may wait for the next notification
            return False
        size = data_size(stored)
        if size > room:
            message = MSG_STORED.unpack(stored).message
            self._context.respond(client, received(request, CsError.NO_SPACE, message=message))
            return True
        position = self._advance(reader, priority)
        if self.removes_first:
            held = HeldResponse(reader, priority, position, client, room, stored, until, ticket)
            self._held[self.send_removals()] = held
            return True
        self._give(client, request, stored)
        self._schedule_removals(reader)
        return True

    def _give(self, client: int, request: int, stored: bytes) -> None:
        self._context.respond_with(client, _head(request, _HEAD + len(stored), CsError.OK, 0), stored)

    def take_many(self, reader: Reader, client: int, limit: int, timeout: float) -> None:
        """Answer a client with up to `limit` messages, or with none if `removal: first` is set.

        If the queue has no message and `timeout` is positive, the answer is a ticket for the next one.
        """
        answers: list[bytes] = []
        size, limit = 0, 0 if self.removes_first else min(limit, MSG_MANY_MAX)
        while len(answers) < limit:
            priority, stored = self._next(reader)
            if not stored or size + len(stored) > MSG_MANY_BYTES_MAX:
                break
            self._advance(reader, priority)
            answers.append(received(MsgRequest.GET, CsError.OK, stored=stored))
            size += len(answers[-1])
        body = b"".join(answers)
        if not answers:
            reader.announced = 0
            if timeout > 0 and limit and not stored:
                ticket = next(self._numbers)
                self._add_call(reader, ANY_SIZE, self._context.now + timeout, ticket)
                body = received(MsgRequest.GET, CsError.OK, ticket=ticket)
        head = _response_head(MsgRequest.GET_MANY, RESPONSE_HEADER.size + len(body), CsError.OK)
        self._context.respond(client, head + body)
        if answers:
            self._schedule_removals(reader)

    def _next(self, reader: Reader) -> tuple[int, bytes]:
        if self.paused or (self.persistence is not None and self.persistence.blocks(reader.queue)):
            return 0, b""
        return reader.first()

    def is_blocked(self, reader: Reader) -> bool:
        """Return True if a queue waits for durable state or for quorum, so that it only seems empty."""
        lacks_quorum = self.paused and self._context.options.votequorum and not self._context.quorate
        if lacks_quorum or self._holds or self._refuses:
            return True
        return self.persistence is not None and self.persistence.blocks(reader.queue)

    def _timeout_error(self, reader: Reader) -> CsError:
        return CsError.TRY_AGAIN if self.is_blocked(reader) else CsError.TIMEOUT

    def _advance(self, reader: Reader, priority: int) -> int:
        self.read += 1
        if reader.announced:
            reader.announced -= 1
        self._taken[reader.queue.key] = reader
        return reader.advance(priority)

    def _schedule_removals(self, reader: Reader) -> None:
        if reader.is_far_ahead:
            self.send_removals()
        elif self._alarm is None or not self._alarm.pending:
            self._alarm = self._context.call_later(REMOVAL_DELAY, self._on_removal_timer)

    def wait(self, reader: Reader, client: int, room: int, until: float, ticket: int = 0) -> None:
        """Make a call wait for the next message. If it has no ticket yet, send its client a new ticket."""
        asks, ticket = bool(ticket), ticket or next(self._numbers)
        self._add_call(reader, room, until, ticket)
        if asks:
            self._tickets.claim(reader.conn.client._replace(id=client), ticket)
        else:
            self._context.respond(client, received(MsgRequest.GET, CsError.OK, ticket=ticket))

    def _add_call(self, reader: Reader, room: int, until: float, ticket: int) -> None:
        call = reader.waiting[ticket] = Get(reader.conn.client, reader=reader, room=room, until=until)
        self._tickets.add(ticket, call)
        if self._refuses:
            self._refuse(ticket, call)
        else:
            self._timeouts.set(max(0.0, until - self._context.now), ticket)

    def end_held(self, is_meant: Callable[[HeldResponse], bool]) -> None:
        """Mark the held responses that match `is_meant` as interrupted.

        If such a response loses its message in a merge, its call fails with INTERRUPT instead of waiting for
        another.
        """
        for serial, held in self._held.items():
            if is_meant(held):
                self._held[serial] = held._replace(interrupted=True)

    def serve(self, reader: Reader) -> None:
        """Give the available messages to a reader's waiting calls, oldest call first."""
        for ticket, call in list(reader.waiting.items()):
            if call.waiter:
                if not self.take(reader, call.waiter, call.room, call.until, ticket):
                    return
                self.forget(ticket, call)

    def forget(self, ticket: int, call: Get) -> None:
        """Drop a waiting call without answering it."""
        self._stop_waiting(call.reader, ticket)
        self._tickets.drop(ticket)

    def _stop_waiting(self, reader: Reader, ticket: int) -> None:
        self._timeouts.cancel(ticket)
        reader.waiting.pop(ticket, None)

    def _on_timeout(self, ticket: int) -> None:
        call = self._tickets.get(ticket)
        if isinstance(call, Get) and not self._holds:
            self.end_wait(ticket, call, self._timeout_error(call.reader))

    # The wait for quorum.

    @property
    def has_waiting(self) -> bool:
        """True if a call waits for quorum."""
        return self._holds and (bool(self._held) or self.waiting > 0)

    def hold(self) -> None:
        """Keep the waiting calls until `release` or `refuse_all`."""
        self._holds, self._refuses = True, False
        self._free_connections()

    def _free_connections(self) -> None:
        """Give each held response a ticket, so that a close on its connection does not wait behind it."""
        for serial, held in self._held.items():
            if not held.ticket and not held.reader.conn.has_left:
                ticket, reader = next(self._numbers), held.reader
                self._held[serial] = held._replace(client=0, ticket=ticket)
                self._context.respond(held.client, received(MsgRequest.GET, CsError.OK, ticket=ticket))
                call = Get(reader.conn.client, reader=reader, room=held.room, until=held.until)
                self._tickets.add(ticket, call)

    def _answer(self, held: HeldResponse, response: bytes) -> None:
        if held.client:
            self._context.respond(held.client, response)
        elif self._tickets.get(held.ticket) is not None:  # otherwise its program has left
            self._tickets.complete(held.ticket, response)

    def release(self) -> None:
        """End the wait for quorum. Calls whose time is up get a last chance to find a message."""
        held, self._holds, self._refuses = self._holds, False, False
        for ticket, call in self._waiting_calls() if held else ():
            self._timeouts.set(max(0.0, call.until - self._context.now), ticket)

    def refuse_all(self) -> None:
        """End the waiting and all further calls with TRY_AGAIN."""
        self._holds, self._refuses = False, True
        self._free_connections()
        for ticket, call in self._waiting_calls():
            self._refuse(ticket, call)

    def refuse_put_back(self) -> None:
        """Answer the held responses whose removal has had no effect in the last synchronisation.

        A message that has been removed would be lost, so its call waits for the merge.
        """
        for serial, held in list(self._held.items()):
            if not held.is_removed:
                del self._held[serial]
                self._answer(held, received(held.request, CsError.TRY_AGAIN))

    def _waiting_calls(self) -> list[tuple[int, Get]]:
        return [entry for reader in self._readers.values() for entry in reader.waiting.items()]

    def _refuse(self, ticket: int, call: Get) -> None:
        self._waits.note_refusal()
        self.end_wait(ticket, call, CsError.TRY_AGAIN)

    # Replication of removals.

    def _on_removal_timer(self) -> None:
        self.send_removals()

    def send_removals(self) -> int:
        """Multicast the removal of newly read messages, and return the Taken message's serial number."""
        serial = self._outbox.next_serial()
        news = [reader for reader in self._taken.values() if reader.reported != tuple(reader.next)]
        if news:
            # Held responses need safe delivery, or another reader could get the message if this node died.
            self._outbox.submit([self._pack(serial, news)], safe=self.removes_first)
        return serial

    def flush_removals(self) -> bool:
        """Multicast all pending removals again during synchronisation. Return False if the send queue is
        full.

        They must be resent because undelivered Taken messages from the old ring will be ignored.
        """
        self.prune_taken()
        return not self._taken or self._context.multicast([self._pack(0, list(self._taken.values()))])

    def _pack(self, serial: int, readers: Sequence[Reader]) -> bytes:
        for reader in readers:
            reader.reported = tuple(reader.next)
        removals = [Removal(candidate.queue.key, candidate.reported) for candidate in readers]
        return pack_taken(Taken(serial, self.epoch, removals))

    def prune_taken(self) -> None:
        """Forget the readers whose removals have all been delivered."""
        if self._taken:
            self._taken = {key: reader for key, reader in self._taken.items() if reader.is_ahead}

    def release_held(self, serial: int) -> None:
        """Send the response that was waiting for the Taken message `serial`, if there is one."""
        self.prune_taken()
        held = self._held.pop(serial, None)
        if held is not None:
            self._answer(held, received(held.request, CsError.OK, stored=held.stored))

    def release_when_committed(self, serial: int) -> None:
        """Send the response that waits for the Taken message `serial`, once the removal is on disk."""
        if self.persistence is None:
            self.release_held(serial)
        else:
            self.persistence.wait(serial, lambda lost: None if lost else self.release_held(serial))

    def put_back(self) -> None:
        """At a membership change, rewind the readers so that held but unremoved messages are read again."""
        for held in self._held.values():
            if not held.is_removed:
                held.reader.next[held.priority] = min(held.position, held.reader.next[held.priority])

    def mark_read_elsewhere(self, was_read: Callable[[Key, bytes, Key], bool]) -> None:
        """Mark the held responses whose message was also read in another partition, as `was_read` reports."""
        for serial, held in self._held.items():
            removal = Key(self._context.nodeid, serial)
            if held.is_removed and was_read(held.reader.queue.key, held.stored, removal):
                self._held[serial] = held._replace(read_elsewhere=True)

    def forget_replaced(self, queues: Mapping[Key, Queue]) -> None:
        """Cancel the removals from queues that are no longer in `queues`. Held responses are read again."""
        self._taken = {key: reader for key, reader in self._taken.items() if queues.get(key) is reader.queue}
        for serial, held in self._held.items():
            if held.reader.queue.durable:
                self._held[serial] = held._replace(read_elsewhere=True)

    def _take_again(self, held: HeldResponse) -> None:
        """Repeat a client's read, because the removal of the message chosen for it did not take effect."""
        queue = held.reader.queue
        if self.of(queue) is not held.reader or held.interrupted:
            self._answer(held, received(held.request, CsError.INTERRUPT))
        elif not held.client:
            if isinstance(call := self._tickets.get(held.ticket), Get):
                held.reader.waiting[held.ticket] = call
                self._timeouts.set(max(0.0, held.until - self._context.now), held.ticket)
        elif self.take(held.reader, held.client, held.room, held.until, held.ticket):
            pass
        elif held.until > self._context.now or self.is_blocked(held.reader):
            self.wait(held.reader, held.client, held.room, held.until, held.ticket)
        else:
            self._context.respond(held.client, received(held.request, CsError.TIMEOUT))

    def unpause(self) -> None:
        """Resume reading after quorum has returned within the same ring."""
        self.paused = False
        self.serve_all()

    def resume(self) -> None:
        """Resume reading after a synchronisation. All earlier removals have been delivered by then."""
        self.paused = False
        self._taken = {}
        again = [entry for entry in self._held.values() if not entry.is_removed]
        removed = {serial: entry for serial, entry in self._held.items() if entry.is_removed}
        self._held = {serial: entry._replace(removed_earlier=True) for serial, entry in removed.items()}
        for serial, held in removed.items():
            if held.reader.queue.durable:
                self.release_when_committed(serial)
            else:
                self.release_held(serial)
        for serial, reader in list(self._readers.items()):
            queue = self._opened(serial)
            if queue is None:
                self.end(serial)
            else:
                reader.queue, reader.next = queue, [area.first for area in queue.areas]
                reader.reported = tuple(reader.next)
        for held in again:
            self._take_again(held)
        self.serve_all()

    def serve_all(self, *, is_complete: bool = True) -> None:
        """Serve all waiting calls. Also send notifications if no content is missing (`is_complete`)."""
        for reader in self._readers.values():
            if reader.waiting:
                self.serve(reader)
            if reader.notice and is_complete and self._next(reader)[1]:
                self._announce(reader)
