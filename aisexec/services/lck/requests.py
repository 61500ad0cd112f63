"""What programs of this node ask of the lock service, and what they are answered.

A request that waits is answered with a ticket; its outcome goes to who asks for that, see ipc.layouts.lck.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, NamedTuple

from aisexec.services.base import Client, Context, Request
from aisexec.services.calls import for_program, request_table
from aisexec.services.deadlines import Deadlines
from aisexec.services.lck.limits import LCK_CALLS_MAX, LCK_LISTED_MAX, Limits
from aisexec.services.lck.messages import LCK_WANTED, Function, LckWanted
from aisexec.services.lck.outbox import Outbox
from aisexec.services.lck.table import End, Lock, Table
from aisexec.services.serials import Key
from aisexec.services.tickets import Awaited, Tickets
from aisexec.services.timers import Alarm
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response
from aisexec_ipc.layouts.lck import (
    CALLS,
    LCK_FREE_REQUEST,
    LCK_GRANTED_NOTICE,
    LCK_LIST_REQUEST,
    LCK_LIST_RESPONSE,
    LCK_LISTED,
    LCK_LOCK_REQUEST,
    LCK_LOCK_RESPONSE,
    LCK_LOST_NOTICE,
    LCK_OPEN_REQUEST,
    LCK_OPENED_NOTICE,
    LCK_RESOURCE_REQUEST,
    LCK_UNLOCK_REQUEST,
    LCK_UNLOCKED_NOTICE,
    LCK_WAIT_REQUEST,
    LCK_WAITED_FOR_NOTICE,
    LckFlag,
    LckGrantedNotice,
    LckHolding,
    LckListed,
    LckListResponse,
    LckLockRequest,
    LckLockResponse,
    LckLostNotice,
    LckMode,
    LckNotice,
    LckOpenedNotice,
    LckOpenFlag,
    LckRequest,
    LckStatus,
    LckUnlockedNotice,
    LckWaitedForNotice,
)
from aisexec_ipc.layouts.sa import SaName, name_of, pack_name

SECOND = 10**9

LATE_GRANT_RETRY: Final = 0.05
"""Seconds between two looks at locks that others may have got since they were granted here."""

LOCK_FLAGS = int(LckFlag.NO_QUEUE | LckFlag.ORPHAN | LckFlag.TELL)

ANSWERS: Mapping[End, tuple[CsError, LckStatus]] = {
    End.GRANTED: (CsError.OK, LckStatus.GRANTED),
    End.WAITS: (CsError.OK, LckStatus.WAITS),
    End.WAITS_FOR_ITSELF: (CsError.OK, LckStatus.WAITS),
    End.NOT_QUEUED: (CsError.OK, LckStatus.NOT_QUEUED),
    End.NO_QUORUM: (CsError.TRY_AGAIN, LckStatus.WAITS),
    End.DUPLICATE: (CsError.OK, LckStatus.DUPLICATE_EX),
    End.DEADLOCK: (CsError.OK, LckStatus.DEADLOCK),
    End.ORPHANED: (CsError.OK, LckStatus.ORPHANED),
    End.NO_MORE: (CsError.NO_RESOURCES, LckStatus.NO_MORE),
    End.CLOSED: (CsError.BAD_HANDLE, LckStatus.WAITS),
    End.LOST: (CsError.OK, LckStatus.NOT_QUEUED),
}
"""To a request of which that has come."""


class Opened(NamedTuple):
    """A resource that a program has open, or is opening."""

    name: bytes
    serial: int


@dataclass(slots=True)
class Program:
    """State of one connection."""

    client: Client
    opens: dict[int, Opened] = field(default_factory=dict)
    """By the program's numbers, ..."""
    locks: dict[int, int] = field(default_factory=dict)
    """... as these: serial numbers of locks that it has or waits for."""


class Holder(NamedTuple):
    """A program that has a lock."""

    program: Program
    lock: int
    """The program's number for it, ..."""
    number: int
    """... and that which storage can compare."""


@dataclass(slots=True, kw_only=True)
class Asked(Awaited):
    """A request for a lock that has no outcome yet, or one of which nobody has heard."""

    program: Program
    lock: int
    """The program's number for it."""
    is_async: bool = False
    """It was answered at once, and the outcome is an event."""
    answered: bool = False
    """With its serial number as a ticket."""
    taken_back: bool = False
    """It is not wanted any more, and may be granted on its way."""
    late: bool = False
    """It was granted, but others may have the lock by now."""
    order: Mapping[str, Any]
    """What was said to the other nodes."""


class Telling(NamedTuple):
    """When programs of this node may hear that they have a lock."""

    may_have: Callable[[], bool]
    """Can they rely on locks that they get now?"""
    is_contested: Callable[[Lock], bool]
    """Could somebody still act under a lock that this one excludes?"""
    look_again: Callable[[], None]
    """Has `compare` called."""
    seconds_left: Callable[[], float | None]
    """For which they can rely on what they have; None: until they are told otherwise."""


class Requests:
    """Those of all clients."""

    def __init__(
        self, context: Context, table: Table, outbox: Outbox, limits: Limits, telling: Telling
    ) -> None:
        self._context = context
        self._telling = telling
        self._leaves = False
        """The node is about to leave: its programs get nothing any more."""
        self._late: Alarm | None = None
        self._table = table
        self._outbox = outbox
        self.limits = limits
        self.programs: dict[int, Program] = {}
        self._opening: dict[int, tuple[Program, int, bool]] = {}
        self._asked: dict[int, Asked] = {}
        """Those without an outcome."""
        self._tickets = Tickets[Asked](context)
        self.holders: dict[int, Holder] = {}
        """Of the locks that programs here have, by serial number."""
        self._told_lost: set[int] = set()
        self._time_outs = Deadlines[int](context, self._time_out)
        self._patience = Deadlines[int](context, self._hurry)
        self._circles = Deadlines[int](context, self._judge)
        self.granted = 0
        self.timed_out = 0
        self.deadlocks = 0
        self.lost = 0

    def handlers(self) -> Mapping[int, Request]:
        """Library calls by id."""
        handlers: dict[LckRequest, Callable[[Program, bytes], None]] = {
            LckRequest.RESOURCE_OPEN: self._open,
            LckRequest.RESOURCE_CLOSE: self._close,
            LckRequest.LOCK: self._lock,
            LckRequest.WAIT: self._wait,
            LckRequest.UNLOCK: self._unlock,
            LckRequest.LIST: self._list,
            LckRequest.FREE: self._free,
            LckRequest.PURGE: self._purge,
            LckRequest.LIMIT_GET: self._limit_get,
            LckRequest.RESOURCE_OPEN_ASYNC: self._open,
            LckRequest.LOCK_ASYNC: self._lock,
            LckRequest.UNLOCK_ASYNC: self._unlock,
        }
        served = {
            number: for_program(self._context, self.programs.__getitem__, handler)
            for number, handler in handlers.items()
        }
        return request_table(served, CALLS)

    @property
    def hold_any(self) -> bool:
        """A program here has a lock of which it does not know that it is lost."""
        return len(self.holders) > len(self._told_lost)

    # Clients.

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self.programs[client.id] = Program(client)

    def disconnected(self, client: Client) -> None:
        """It is gone, and closes what it had open; what it waited for nobody wants any more."""
        program = self.programs.pop(client.id)
        self._order_close(program, program.opens.values())
        for serial in program.locks.values():
            self.forget(serial)
            if (asked := self._asked.get(serial)) is not None:
                self._settle(serial, asked, End.CLOSED)
                self._asked.pop(serial, None)
        for ticket in list(self._tickets.made_by(client.id)):
            self._tickets.drop(ticket)
        ticket = self._tickets.hung_up(client.id)
        if (asked := self._asked.pop(ticket, None)) is not None:
            self._tickets.drop(ticket)
            asked.program.locks.pop(asked.lock, None)
            self._outbox.order(Function.UNLOCK, serial=ticket)

    def _answer(self, program: Program, request: LckRequest, error: CsError) -> None:
        self._context.respond(program.client.id, pack_response(request, error))

    # Resources.

    def _open(self, program: Program, message: bytes) -> None:
        request = LCK_OPEN_REQUEST.unpack(message)
        name = _name(request.name)
        error = CsError.OK
        if request.flags & ~int(LckOpenFlag.CREATE):
            error = CsError.BAD_FLAGS
        elif not name or request.resource in program.opens:
            error = CsError.INVALID_PARAM
        elif len(program.opens) >= self.limits.opens or self._is_one_too_many(name):
            error = CsError.NO_RESOURCES
        elif self._outbox.full or self._leaves:
            error = CsError.TRY_AGAIN
        is_async = request.id == LckRequest.RESOURCE_OPEN_ASYNC
        if error is not CsError.OK or is_async:
            self._answer(program, LckRequest(request.id), error)
        if error is not CsError.OK:
            return
        serial = self._outbox.next_serial()
        program.opens[request.resource] = Opened(name, serial)
        self._opening[serial] = program, request.resource, is_async
        self._outbox.order(Function.OPEN, name=name, serial=serial, detail=request.flags)

    def _is_one_too_many(self, name: bytes) -> bool:
        resources = self._table.resources
        return name not in resources and len(resources) >= self.limits.resources

    def opened(self, serial: int, error: CsError) -> None:
        """Our OPEN was delivered; the program may have gone."""
        program, number, is_async = self._opening.pop(serial, (None, 0, False))
        if program is None:
            return
        if error is not CsError.OK:
            program.opens.pop(number, None)
        if program.client.id not in self.programs:
            return
        if is_async:
            notice = LckOpenedNotice(LckNotice.OPENED, LCK_OPENED_NOTICE.size, error, number)
            self._context.event(program.client.id, LCK_OPENED_NOTICE.pack(notice))
        else:
            self._answer(program, LckRequest.RESOURCE_OPEN, error)

    def _close(self, program: Program, message: bytes) -> None:
        opened = program.opens.pop(LCK_RESOURCE_REQUEST.unpack(message).resource, None)
        if opened is None:
            self._answer(program, LckRequest.RESOURCE_CLOSE, CsError.BAD_HANDLE)
            return
        self._order_close(program, [opened])
        self._answer(program, LckRequest.RESOURCE_CLOSE, CsError.OK)

    def _order_close(self, program: Program, opens: Collection[Opened]) -> None:
        """A lock of which its program has never heard is not left behind."""
        closed = {opened.serial for opened in opens}
        some_are_late = self._late is not None and self._late.pending
        for serial in program.locks.values() if some_are_late else ():
            asked = self._asked.get(serial)
            if asked is not None and asked.late and LCK_WANTED.unpack(asked.order["wanted"]).opened in closed:
                asked.taken_back = True
                self._outbox.order(Function.UNLOCK, serial=serial)
        for opened in opens:
            self._outbox.order(Function.CLOSE, name=opened.name, serial=opened.serial)

    # Locks.

    def _lock(self, program: Program, message: bytes) -> None:
        request = LCK_LOCK_REQUEST.unpack(message)
        opened = program.opens.get(request.resource)
        error, status = self._check_lock(program, request, opened)
        is_async = request.id == LckRequest.LOCK_ASYNC
        if opened is None or error is not CsError.OK or is_async:
            self._context.respond(program.client.id, _outcome(LckRequest(request.id), error, status))
        if opened is None or error is not CsError.OK:
            return
        serial = self._outbox.next_serial()
        client = program.client
        program.locks[request.lock] = serial
        if not request.flags & LckFlag.NO_QUEUE:
            self._time_outs.set(request.timeout / SECOND, serial)
        wanted = LckWanted(
            opened.serial,
            client.id,
            request.thread,
            request.signal,
            client.pid,
            request.mode,
            request.flags,
            False,
        )
        order = {"name": opened.name, "serial": serial, "wanted": LCK_WANTED.pack(wanted)}
        self._asked[serial] = Asked(
            client, program=program, lock=request.lock, is_async=is_async, answered=is_async, order=order
        )
        self._outbox.order(Function.REQUEST, **order)

    def _check_lock(
        self, program: Program, request: LckLockRequest, opened: Opened | None
    ) -> tuple[CsError, LckStatus]:
        nothing = LckStatus.WAITS
        if opened is None:
            return CsError.BAD_HANDLE, nothing
        if request.mode not in tuple(LckMode) or request.lock in program.locks:
            return CsError.INVALID_PARAM, nothing
        if request.flags & ~LOCK_FLAGS:
            return CsError.BAD_FLAGS, nothing
        if request.timeout <= 0 and not request.flags & LckFlag.NO_QUEUE:
            return CsError.TIMEOUT, nothing
        unheard = self._tickets.made_by(program.client.id)
        if len(self._table.locks) >= self.limits.locks or len(unheard) >= LCK_CALLS_MAX:
            return CsError.NO_RESOURCES, LckStatus.NO_MORE
        return (CsError.TRY_AGAIN if self._outbox.full or self._leaves else CsError.OK), nothing

    def settled(self, lock: Lock, end: End) -> None:
        """What has come of a request or lock of a program here."""
        serial = lock.key.serial
        asked = self._asked.get(serial)
        if asked is None:
            if serial in self.holders:
                self._is_over(serial, end)
            return
        if self._leaves:
            return  # who waits hears that the executive has gone
        if end is End.GRANTED and asked.taken_back:
            end = End.NOT_QUEUED
        if end is End.GRANTED and not self._telling.may_have():
            self._grant_later(asked)
            return
        if end is End.GRANTED and self._telling.is_contested(lock):
            end = self._withhold(asked, lock)
        if end is End.GRANTED:
            self.has(serial, asked.program, asked.lock, lock.number)
        elif end not in (End.WAITS, End.WAITS_FOR_ITSELF):
            self.deadlocks += end is End.DEADLOCK
            asked.program.locks.pop(asked.lock, None)
        elif not lock.number:
            if end is End.WAITS_FOR_ITSELF:
                self._circles.set(self.limits.deadlock_ms / 1000, serial)
            self._patience.set(self.limits.fair_ms / 1000, serial)
        self._settle(serial, asked, end, lock.number if end is End.GRANTED else 0)

    def _withhold(self, asked: Asked, lock: Lock) -> End:
        """What its program hears instead."""
        if lock.flags & LckFlag.NO_QUEUE:
            self._outbox.order(Function.UNLOCK, serial=lock.key.serial)
            return End.NO_QUORUM
        self._grant_later(asked)
        return End.WAITS

    def _grant_later(self, asked: Asked) -> None:
        """Others may have the lock: also if this node has read only now what it was told long ago."""
        asked.late = True
        if self._late is None or not self._late.pending:
            self._late = self._context.call_later(LATE_GRANT_RETRY, self._telling.look_again)

    def _settle(self, serial: int, asked: Asked, end: End, number: int = 0) -> None:
        error, status = ANSWERS[end]
        self._finish(serial, asked, error, status, number)

    def _finish(self, serial: int, asked: Asked, error: CsError, status: LckStatus, number: int = 0) -> None:
        waits = (error, status) == ANSWERS[End.WAITS]
        if not asked.answered:
            asked.answered = True
            ticket = serial if waits else 0
            if waits:
                self._tickets.add(serial, asked)
            if asked.program.client.id in self.programs:
                answer = _outcome(LckRequest.LOCK, error, status, ticket=ticket, number=number)
                self._context.respond(asked.program.client.id, answer)
        elif waits:
            return
        elif asked.is_async:
            self._tell_granted(asked, error, status, number)
        else:
            self._tickets.settle(serial, _outcome(LckRequest.WAIT, error, status, number=number))
        if not waits:
            del self._asked[serial]

    def _tell_granted(self, asked: Asked, error: CsError, status: LckStatus, number: int) -> None:
        if asked.program.client.id in self.programs:
            size = LCK_GRANTED_NOTICE.size
            notice = LckGrantedNotice(LckNotice.GRANTED, size, error, asked.lock, number, status)
            self._context.event(asked.program.client.id, LCK_GRANTED_NOTICE.pack(notice))

    def _wait(self, program: Program, message: bytes) -> None:
        if self._tickets.claim(program.client, LCK_WAIT_REQUEST.unpack(message).ticket) is None:
            answer = _outcome(LckRequest.WAIT, CsError.NOT_EXIST, LckStatus.WAITS)
            self._context.respond(program.client.id, answer)

    def _time_out(self, serial: int) -> None:
        asked = self._asked.get(serial)
        if asked is None:
            return
        self.timed_out += 1
        asked.program.locks.pop(asked.lock, None)
        self._outbox.order(Function.UNLOCK, serial=serial)
        self._finish(serial, asked, CsError.TIMEOUT, LckStatus.WAITS)

    def _judge(self, serial: int) -> None:
        if Key(self._context.nodeid, serial) in self._table.locks:
            self._outbox.order(Function.JUDGE, serial=serial)

    def _hurry(self, serial: int) -> None:
        key = Key(self._context.nodeid, serial)
        if key in self._table.locks and key in self._table.locks[key].waiting:
            self._outbox.order(Function.HURRY, serial=serial)

    def _unlock(self, program: Program, message: bytes) -> None:
        """Answered at once: what this node asks for later comes later everywhere."""
        request = LCK_UNLOCK_REQUEST.unpack(message)
        serial = program.locks.pop(request.lock, None)
        error = CsError.NOT_EXIST if serial is None else CsError.OK
        if serial is not None:
            self.forget(serial)
            self._not_wanted(serial)
            self._outbox.order(Function.UNLOCK, serial=serial)
        if request.id == LckRequest.UNLOCK_ASYNC:
            size = LCK_UNLOCKED_NOTICE.size
            notice = LckUnlockedNotice(LckNotice.UNLOCKED, size, error, request.invocation)
            self._context.event(program.client.id, LCK_UNLOCKED_NOTICE.pack(notice))
            error = CsError.OK
        self._answer(program, LckRequest(request.id), error)

    def _not_wanted(self, serial: int) -> None:
        """It may still be granted, before the other nodes hear that it was given back."""
        if serial in self._asked:
            self._asked[serial].taken_back = True

    def has(self, serial: int, program: Program, lock: int, number: int) -> None:
        """A program has got a lock."""
        self.granted += 1
        self.holders[serial] = Holder(program, lock, number)

    def forget(self, serial: int) -> None:
        """It has it no more."""
        self.holders.pop(serial, None)
        self._told_lost.discard(serial)

    def waited_for(self, held: Lock, by: Lock) -> None:
        """Somebody waits for a lock that a program here has."""
        if held.key.serial in self.holders:
            program, number, _ = self.holders[held.key.serial]
            notice = LckWaitedForNotice(
                id=LckNotice.WAITED_FOR,
                size=LCK_WAITED_FOR_NOTICE.size,
                error=CsError.OK,
                lock=number,
                signal=by.signal,
                held=held.mode,
                wanted=by.mode,
            )
            self._context.event(program.client.id, LCK_WAITED_FOR_NOTICE.pack(notice))

    def _purge(self, program: Program, message: bytes) -> None:
        opened = program.opens.get(LCK_RESOURCE_REQUEST.unpack(message).resource)
        if opened is not None:
            self._outbox.order(Function.PURGE, name=opened.name)
        self._answer(program, LckRequest.PURGE, CsError.BAD_HANDLE if opened is None else CsError.OK)

    def _limit_get(self, program: Program, message: bytes) -> None:
        left, number = self._telling.seconds_left(), self.limits.locks
        ticket = 0 if left is None else 1 + int(1000 * left)
        answer = _outcome(LckRequest.LIMIT_GET, CsError.OK, LckStatus.WAITS, ticket=ticket, number=number)
        self._context.respond(program.client.id, answer)

    # Locks that are lost.

    def leave(self) -> None:
        """Who waits gets nothing here any more, and who has a lock is told to stop."""
        self._leaves = True
        for serial in self._asked:
            self._outbox.order(Function.UNLOCK, serial=serial)
        self.tell_all_lost()

    def tell_all_lost(self) -> None:
        """This node has not heard of the others for so long that they may give its locks away."""
        for serial in list(self.holders):
            self._tell_lost(serial)

    def _tell_lost(self, serial: int) -> None:
        if serial not in self.holders or serial in self._told_lost:
            return
        program, number, _ = self.holders[serial]
        self._told_lost.add(serial)
        self.lost += 1
        notice = LckLostNotice(LckNotice.LOST, LCK_LOST_NOTICE.size, CsError.OK, number)
        self._context.event_at_once(program.client.id, LCK_LOST_NOTICE.pack(notice))

    def _is_over(self, serial: int, end: End) -> None:
        """A lock that a program here has had."""
        if (unheard := self._tickets.get(serial)) is not None:
            unheard.outcome = _outcome(LckRequest.WAIT, *ANSWERS[end])
        elif end is End.LOST:
            self._tell_lost(serial)
        program, number, _ = self.holders[serial]
        self.forget(serial)
        program.locks.pop(number, None)

    def compare(self) -> None:
        """With what the nodes have agreed on: locks may have been granted or lost meanwhile."""
        here, table = self._context.nodeid, self._table
        for serial, asked in list(self._asked.items()):
            resource = table.locks.get(Key(here, serial))
            lock = resource.held.get(Key(here, serial)) if resource is not None else None
            if resource is not None and lock is not None and serial not in self.holders:
                self.settled(lock, End.GRANTED)
                if serial in self.holders:
                    table.tell_who_waits(resource, lock)
            elif resource is None and asked.late and asked.taken_back:
                if asked.program.locks.get(asked.lock) == serial:  # it has closed the resource
                    del asked.program.locks[asked.lock]
                self._settle(serial, asked, End.NOT_QUEUED)
            elif resource is None and asked.late and not self._leaves:
                asked.late = False  # others have it: it waits once more
                self._outbox.order(Function.REQUEST, **asked.order)
        for serial in list(self.holders):
            if Key(here, serial) not in table.locks:
                self._is_over(serial, End.LOST)

    # What there is.

    def _list(self, program: Program, message: bytes) -> None:
        skip = LCK_LIST_REQUEST.unpack(message).skip
        listed = [
            LCK_LISTED.pack(
                LckListed(
                    lock.key.nodeid,
                    lock.pid,
                    lock.mode,
                    _holding(lock),
                    lock.since,
                    lock.number,
                    pack_name(resource.name),
                )
            )
            for resource, lock in islice(self._table, skip, skip + LCK_LISTED_MAX)
        ]
        size = LCK_LIST_RESPONSE.size + LCK_LISTED.size * len(listed)
        head = LckListResponse(LckRequest.LIST, size, CsError.OK, len(listed))
        self._context.respond(program.client.id, LCK_LIST_RESPONSE.pack(head) + b"".join(listed))

    def _free(self, program: Program, message: bytes) -> None:
        request = LCK_FREE_REQUEST.unpack(message)
        name = _name(request.name)
        resource = self._table.resources.get(name)
        holds = resource is not None and any(
            (lock.key.nodeid, lock.pid) == (request.nodeid, request.pid) for lock in resource.held.values()
        )
        if holds:
            self._outbox.order(Function.FREE, name=name, nodeid=request.nodeid, detail=request.pid)
        self._answer(program, LckRequest.FREE, CsError.OK if holds else CsError.NOT_EXIST)


def _outcome(
    request: LckRequest, error: CsError, status: LckStatus, *, ticket: int = 0, number: int = 0
) -> bytes:
    size = LCK_LOCK_RESPONSE.size
    return LCK_LOCK_RESPONSE.pack(LckLockResponse(request, size, error, ticket, number, status))


def _holding(lock: Lock) -> LckHolding:
    if not lock.number:
        return LckHolding.WAITED_FOR
    return LckHolding.LEFT_BEHIND if lock.orphan else LckHolding.HELD


def _name(name: SaName) -> bytes:
    try:
        return name_of(name)
    except ValueError as error:
        raise BadMessageError(str(error)) from None
