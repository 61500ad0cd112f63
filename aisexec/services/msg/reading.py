"""Messages on their way from queues to programs of this node.

A program gets a message at once.  That it is gone all nodes hear a moment later, of many messages together;
with `removal: first` before.  No message is taken before somebody is there to get it.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Final, NamedTuple

from aisexec.services.base import Context
from aisexec.services.deadlines import Deadlines
from aisexec.services.msg.items import content_of
from aisexec.services.msg.limits import MSG_MANY_BYTES_MAX, MSG_MANY_MAX
from aisexec.services.msg.messages import MSG_STORED, Epoch, Taken, data_size, pack_taken
from aisexec.services.msg.program import Program
from aisexec.services.msg.queue import Queue
from aisexec.services.outbox import Outbox
from aisexec.services.serials import Key
from aisexec.services.tickets import Awaited, Tickets
from aisexec.services.timers import Alarm
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.msg import (
    MSG_RECEIVED_RESPONSE,
    MsgMessage,
    MsgReceivedResponse,
    MsgRequest,
)

TOLD_AFTER: Final = 0.005
"""Seconds after which all nodes hear what was taken; they come again if this one fails before."""

MANY: Final = 1024
"""Messages of which they hear at once."""

SECOND = 10**9

_HEAD = MSG_RECEIVED_RESPONSE.offset_of("sender_id")
_head = struct.Struct("<i4xi4xi4xQ").pack
NOTHING = MsgMessage(0, 0, 0, 0, 0)


def received(
    request: int, error: CsError, *, ticket: int = 0, stored: bytes = b"", message: MsgMessage = NOTHING
) -> bytes:
    """The answer to a call that gets a message, or nothing yet."""
    if stored:
        return _head(request, _HEAD + len(stored), error, ticket) + stored
    size = MSG_RECEIVED_RESPONSE.size
    return MSG_RECEIVED_RESPONSE.pack(MsgReceivedResponse(request, size, error, ticket, 0, 0, 0, 0, message))


def _request_with(ticket: int) -> int:
    return MsgRequest.WAIT if ticket else MsgRequest.GET


@dataclass(slots=True, kw_only=True)
class Get(Awaited):
    """A call that waits for a message."""

    reader: Reader
    room: int
    until: float


class Reader:
    """Of a queue that a program here has open."""

    __slots__ = ("announced", "next", "notice", "program", "queue", "told", "waiting")

    def __init__(self, queue: Queue, program: Program, notice: bytes) -> None:
        self.queue = queue
        self.program = program
        self.notice = notice
        """What it gets for each message that arrives."""
        self.announced = 0
        """Times that it has got that, and has not asked for a message since."""
        self.next = [area.first for area in queue.areas]
        """Places of the messages to be read next."""
        self.told = tuple(self.next)
        """Those that the others have heard of, or will."""
        self.waiting: dict[int, Get] = {}
        """Calls by ticket, the oldest first."""

    def first(self) -> tuple[int, bytes]:
        """Priority and content of the message to be read next; none when there is none, or not here yet."""
        for priority, area in enumerate(self.queue.areas):
            place = max(self.next[priority], area.first)
            if place < area.end:
                return priority, content_of(area.messages[place - area.first])
        return 0, b""

    def took(self, priority: int) -> int:
        """The first message of that priority; its place."""
        place = max(self.next[priority], self.queue.areas[priority].first)
        self.next[priority] = place + 1
        return place

    @property
    def unread(self) -> int:
        """Messages."""
        places = zip(self.next, self.queue.areas, strict=True)
        return sum(area.end - max(place, area.first) for place, area in places)

    @property
    def ahead(self) -> bool:
        """It has taken messages that are in the queue yet."""
        return any(area.first < place for place, area in zip(self.next, self.queue.areas, strict=True))

    @property
    def holds_much(self) -> bool:
        """Others could take the queue for full, though it is read."""
        for area, place in zip(self.queue.areas, self.next, strict=True):
            taken = place - area.first
            if taken > 0 and (2 * area.used > area.size or taken > MANY):
                return True
        return False


class Held(NamedTuple):
    """An answer that waits until its message is gone."""

    reader: Reader
    priority: int
    place: int
    client: int
    room: int
    stored: bytes
    until: float
    """The call would have waited for a message, ..."""
    ticket: int
    """... or has, with this one."""
    interrupted: bool = False
    others_got_it: bool = False
    """In another part of the cluster."""
    left: bool = False
    """It had left the queue when nodes met last: places are others since."""

    @property
    def request(self) -> int:
        """That is to be answered."""
        return _request_with(self.ticket)

    @property
    def gone(self) -> bool:
        """The message is, and nobody else has it."""
        left = self.left or self.place < self.reader.queue.areas[self.priority].first
        return left and not self.others_got_it


class Reading:
    """Of all queues that are open here."""

    def __init__(
        self,
        context: Context,
        outbox: Outbox,
        tickets: Tickets[Awaited],
        opened: Callable[[int], Queue | None],
    ) -> None:
        """opened: the queue that an operation of this node has opened."""
        self._context = context
        self._opened = opened
        self._outbox = outbox
        self._tickets = tickets
        self._numbers = count(1)
        """For tickets."""
        self._readers: dict[int, Reader] = {}
        self._taken: dict[Key, Reader] = {}
        """Those that have taken messages of which the others have not heard, by queue."""
        self._held: dict[int, Held] = {}
        """With `removal: first`: answers to clients, by the operation that they wait for."""
        self._time_outs = Deadlines[int](context, self._time_out)
        self._alarm: Alarm | None = None
        self.epoch = Epoch(0, 0)
        self.may_take: Callable[[Queue], bool] = lambda queue: True
        """Now?  A durable queue may be another one elsewhere."""
        self.wait_for_disks: Callable[[int], None] = self.told
        """Calls told() when a removal from a durable queue is there for good."""
        self.paused = True
        """Nodes agree on the queues, or this one may not go on without others."""
        self.removes_first = False
        self.read = 0

    # Queues that are open.

    def __len__(self) -> int:
        return len(self._readers)

    def get(self, serial: int) -> Reader | None:
        """By the operation that opened it; None when it is closed or lost."""
        return self._readers.get(serial)

    @property
    def waiting(self) -> int:
        """Calls that wait for a message."""
        return sum(len(reader.waiting) for reader in self._readers.values())

    def of(self, queue: Queue) -> Reader | None:
        """None when no program here has it open."""
        opener = queue.opener
        if opener is None or opener.key.nodeid != self._context.nodeid:
            return None
        return self._readers.get(opener.key.serial)

    def begin(self, serial: int, program: Program, notice: bytes) -> None:
        """It is open.  notice: what the program gets for each message, if it wants to hear of them."""
        queue = self._opened(serial)  # nodes may have met while disks were waited for
        if queue is None:
            return
        reader = self._readers[serial] = Reader(queue, program, notice)
        self._announce(reader)

    def _announce(self, reader: Reader) -> None:
        """What it has not heard of, or has asked for in vain."""
        for _ in range(reader.unread - reader.announced if reader.notice else 0):
            reader.announced += 1
            self._context.event(reader.program.client.id, reader.notice)

    def arrived(self, queue: Queue) -> None:
        """A message is in it."""
        reader = self.of(queue)
        if reader is None:
            return
        if reader.notice:
            reader.announced += 1
            self._context.event(reader.program.client.id, reader.notice)
        if reader.waiting:
            self.serve(reader)

    def end(self, serial: int) -> None:
        """It is closed, or lost.  The others hear of its messages before they hear of that."""
        reader = self._readers.pop(serial, None)
        if reader is not None:
            self.interrupt(reader)
            if reader.queue.key in self._taken:
                self.tell()

    def interrupt(self, reader: Reader) -> bool:
        """Calls that wait end; False when there is none."""
        self.end_held(lambda held: held.reader is reader)
        waiting = list(reader.waiting.items())
        for ticket, call in waiting:
            self.end_wait(ticket, call, CsError.INTERRUPT)
        return bool(waiting)

    def end_wait(self, ticket: int, call: Get, error: CsError) -> None:
        """Without a message."""
        self._stop_waiting(call.reader, ticket)
        self._tickets.settle(ticket, received(MsgRequest.WAIT, error))

    # Calls.

    def take(self, reader: Reader, client: int, room: int, until: float, ticket: int = 0) -> bool:
        """Give the next message to a client; False when there is none.  until, ticket: see Held."""
        request = _request_with(ticket)
        priority, stored = self._next(reader)
        if not stored:
            reader.announced = 0  # a program that finds nothing may wait for the next event
            return False
        size = data_size(stored)
        if size > room:
            message = MSG_STORED.unpack(stored).message
            self._context.respond(client, received(request, CsError.NO_SPACE, message=message))
            return True
        place = self._took(reader, priority)
        if self.removes_first:
            held = Held(reader, priority, place, client, room, stored, until, ticket)
            self._held[self.tell()] = held
            return True
        self._context.respond(client, received(request, CsError.OK, stored=stored))
        self._tell_soon(reader)
        return True

    def take_many(self, reader: Reader, client: int, most: int) -> None:
        """Give a client what there is; nothing with `removal: first`, where each waits for its removal."""
        answers: list[bytes] = []
        size = 0
        while len(answers) < min(most, MSG_MANY_MAX) and not self.removes_first:
            priority, stored = self._next(reader)
            if not stored or size + len(stored) > MSG_MANY_BYTES_MAX:
                break
            self._took(reader, priority)
            answers.append(received(MsgRequest.GET, CsError.OK, stored=stored))
            size += len(answers[-1])
        head = ResponseHeader(MsgRequest.GET_MANY, RESPONSE_HEADER.size + size, CsError.OK)
        self._context.respond(client, b"".join((RESPONSE_HEADER.pack(head), *answers)))
        if answers:
            self._tell_soon(reader)
        else:
            reader.announced = 0

    def _next(self, reader: Reader) -> tuple[int, bytes]:
        return (0, b"") if self.paused or not self.may_take(reader.queue) else reader.first()

    def _took(self, reader: Reader, priority: int) -> int:
        self.read += 1
        if reader.announced:
            reader.announced -= 1
        self._taken[reader.queue.key] = reader
        return reader.took(priority)

    def _tell_soon(self, reader: Reader) -> None:
        if reader.holds_much:
            self.tell()
        elif self._alarm is None or not self._alarm.pending:
            self._alarm = self._context.call_later(TOLD_AFTER, self._tell_later)

    def wait(self, reader: Reader, client: int, room: int, until: float, ticket: int = 0) -> None:
        """For the next message.  A client that has no ticket gets one."""
        call, asks = Get(reader.program.client, reader=reader, room=room, until=until), bool(ticket)
        ticket = ticket or next(self._numbers)
        reader.waiting[ticket] = call
        self._tickets.add(ticket, call)
        self._time_outs.set(until - self._context.now, ticket)
        if asks:
            self._tickets.claim(call.client._replace(id=client), ticket)
        else:
            self._context.respond(client, received(MsgRequest.GET, CsError.OK, ticket=ticket))

    def end_held(self, is_meant: Callable[[Held], bool]) -> None:
        """These calls wait for no other message than the one that is being removed for them."""
        for serial, held in self._held.items():
            if is_meant(held):
                self._held[serial] = held._replace(interrupted=True)

    def serve(self, reader: Reader) -> None:
        """Those who wait, the oldest first, as far as there are messages."""
        for ticket, call in list(reader.waiting.items()):
            if call.waiter:
                if not self.take(reader, call.waiter, call.room, call.until, ticket):
                    return
                self.forget(ticket, call)

    def forget(self, ticket: int, call: Get) -> None:
        """Nobody waits there any more."""
        self._stop_waiting(call.reader, ticket)
        self._tickets.drop(ticket)

    def _stop_waiting(self, reader: Reader, ticket: int) -> None:
        self._time_outs.cancel(ticket)
        reader.waiting.pop(ticket, None)

    def _time_out(self, ticket: int) -> None:
        call = self._tickets.get(ticket)
        if isinstance(call, Get):
            self.end_wait(ticket, call, CsError.TIMEOUT)

    # What others hear of it.

    def _tell_later(self) -> None:
        self.tell()

    def tell(self) -> int:
        """Which messages are gone; the number of the operation that says so."""
        serial = self._outbox.next_serial()
        news = [reader for reader in self._taken.values() if reader.told != tuple(reader.next)]
        if news:
            # Answers that wait for it come when all have it: else others get the same when this node dies.
            self._outbox.submit([self._pack(serial, news)], safe=self.removes_first)
        return serial

    def tell_all(self) -> bool:
        """While nodes agree: what was said before and has not come back does not count.  False: no room."""
        self._taken = {key: reader for key, reader in self._taken.items() if reader.ahead}
        return not self._taken or self._context.multicast([self._pack(0, list(self._taken.values()))])

    def _pack(self, serial: int, readers: Sequence[Reader]) -> bytes:
        for reader in readers:
            reader.told = tuple(reader.next)
        return pack_taken(serial, self.epoch, [Taken(one.queue.key, one.told) for one in readers])

    def told(self, serial: int) -> None:
        """All nodes have heard it."""
        if self._taken:
            self._taken = {key: reader for key, reader in self._taken.items() if reader.ahead}
        held = self._held.pop(serial, None)
        if held is not None:
            self._context.respond(held.client, received(held.request, CsError.OK, stored=held.stored))

    def put_back(self) -> None:
        """The ring has changed: what is in the queue yet stays there, and others may get it."""
        for held in self._held.values():
            if not held.gone:
                held.reader.next[held.priority] = min(held.place, held.reader.next[held.priority])

    def give_up(self, was_read: Callable[[Key, bytes, Key], bool]) -> None:
        """What others have got while they did not hear us.  was_read: see Merger."""
        for serial, held in self._held.items():
            removal = Key(self._context.nodeid, serial)
            if held.gone and was_read(held.reader.queue.key, held.stored, removal):
                self._held[serial] = held._replace(others_got_it=True)

    def _take_again(self, held: Held) -> None:
        """What was put back, or the next message."""
        queue = held.reader.queue
        if self.of(queue) is not held.reader or held.interrupted:
            self._context.respond(held.client, received(held.request, CsError.INTERRUPT))
        elif self.take(held.reader, held.client, held.room, held.until, held.ticket):
            pass
        elif held.until > self._context.now:
            self.wait(held.reader, held.client, held.room, held.until, held.ticket)
        else:
            self._context.respond(held.client, received(held.request, CsError.TIMEOUT))

    def serve_again(self) -> None:
        """There is quorum again, in the same ring."""
        self.paused = False
        self.serve_all()

    def resume(self) -> None:
        """Nodes have agreed, and so have all heard of what was taken before."""
        self.paused = False
        self._taken = {}
        again = [one for one in self._held.values() if not one.gone]
        gone = {serial: one for serial, one in self._held.items() if one.gone}
        self._held = {serial: one._replace(left=True) for serial, one in gone.items()}
        for serial, one in gone.items():
            if one.reader.queue.durable:
                self.wait_for_disks(serial)
            else:
                self.told(serial)
        for serial, reader in list(self._readers.items()):
            queue = self._opened(serial)
            if queue is None:
                self.end(serial)
            else:
                self._go_on(reader, queue)
        for one in again:
            self._take_again(one)
        self.serve_all()

    def _go_on(self, reader: Reader, queue: Queue) -> None:
        """With a queue that may have got messages of other parts."""
        reader.queue = queue
        reader.next = [area.first for area in queue.areas]
        reader.told = tuple(reader.next)

    def serve_all(self, *, is_complete: bool = True) -> None:
        """There may be messages that could not be read before.  is_complete: no content is on its way."""
        for reader in self._readers.values():
            if reader.waiting:
                self.serve(reader)
            if reader.notice and is_complete and self._next(reader)[1]:
                self._announce(reader)
