"""The same lock again and again, in plain Python."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base import Client, Context
from aisexec.services.lck.messages import Function, pack_op
from aisexec.services.lck.outbox import Outbox
from aisexec.services.lck.relocks import Relocks, Unlocked
from aisexec.services.lck.requests import Requests
from aisexec.services.lck.table import Lock, Table
from aisexec.services.serials import Key
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.lck import LckFlag, LckLockRequest, LckLockResponse, LckRequest, LckStatus

Handler = Callable[[Client, bytes], None]


class RelockRequests:
    """As aisexec.services.lck._relocks."""

    def __init__(
        self, context: Context, requests: Requests, table: Table, outbox: Outbox, relocks: Relocks
    ) -> None:
        self._context, self._requests, self._table = context, requests, table
        self._outbox, self._relocks = outbox, relocks

    def lock(self, others: Handler, client: Client, message: bytes) -> None:
        """If that is what it asks for, it has it."""
        request, last = lck.LCK_LOCK_REQUEST.unpack(message), self._relocks.last
        program = self._requests.programs[client.id]
        opened = program.opens.get(request.resource)
        waits = request.timeout > 0 or request.flags & LckFlag.NO_QUEUE
        if (
            last is None
            or opened is None
            or not waits
            or request.lock in program.locks
            or not _is_same(last.lock, client.id, opened.serial, request)
            or not self._relocks.is_free(last)
        ):
            others(client, message)
            return
        self._relocks.last = None
        serial, number = last.lock.key.serial, last.number + 1
        program.locks[request.lock] = serial
        self._requests.has(serial, program, request.lock, number)
        size = lck.LCK_LOCK_RESPONSE.size
        answer = LckLockResponse(LckRequest.LOCK, size, CsError.OK, 0, number, LckStatus.GRANTED)
        self._context.respond(client.id, lck.LCK_LOCK_RESPONSE.pack(answer))

    def unlock(self, others: Handler, client: Client, message: bytes) -> None:
        """It may want it again."""
        program = self._requests.programs[client.id]
        number = lck.LCK_UNLOCK_REQUEST.unpack(message).lock
        serial = program.locks.get(number, 0)
        holder = self._requests.holders.get(serial)
        lock = self._table.held(Key(self._context.nodeid, serial))
        order = pack_op(Function.UNLOCK, self._context.wall_time, serial=serial)
        if (
            holder is None
            or lock is None
            or not self._outbox.idle
            or not self._context.multicast_tentatively([order])
        ):
            others(client, message)
            return
        del program.locks[number]
        self._requests.forget(serial)
        self._relocks.last = Unlocked(lock, holder.number, order)
        self._context.respond(client.id, pack_response(LckRequest.UNLOCK, CsError.OK))


def _is_same(lock: Lock, client: int, opened: int, request: LckLockRequest) -> bool:
    """By the same thread, to the same end."""
    asked = client, request.thread, opened, request.mode, request.flags & ~LckFlag.NO_QUEUE
    had = lock.owner.client, lock.owner.thread, lock.opened.serial, lock.mode, lock.flags & ~LckFlag.NO_QUEUE
    return asked == had
