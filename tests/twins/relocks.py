"""Plain Python twin of the compiled relock fast path."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.serials import Key
from aisexec.services.base.service import Client, Context
from aisexec.services.data.lck.codec import encode
from aisexec.services.data.lck.messages import Unlock
from aisexec.services.data.lck.outbox import Outbox
from aisexec.services.data.lck.relocks import Relocks, Unlocked
from aisexec.services.data.lck.requests import Requests
from aisexec.services.data.lck.table import Lock, Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.lck import LckFlag, LckLockRequest, LckLockResponse, LckRequest, LckStatus

Handler = Callable[[Client, bytes], None]


class RelockRequests:
    """Reference implementation of aisexec.services.data.lck._relocks.RelockRequests."""

    def __init__(
        self, context: Context, requests: Requests, table: Table, outbox: Outbox, relocks: Relocks
    ) -> None:
        self._context, self._requests, self._table = context, requests, table
        self._outbox, self._relocks = outbox, relocks

    def lock(self, fallback: Handler, client: Client, message: bytes) -> None:
        """Grant the lock that the client has just released, or else pass the request to `fallback`."""
        request, last = lck.LCK_LOCK_REQUEST.unpack(message), self._relocks.last
        session = self._requests.sessions[client.id]
        opened = session.opens.get(request.resource)
        waits = request.timeout > 0 or request.flags & LckFlag.NO_QUEUE
        if (
            last is None
            or opened is None
            or not waits
            or request.lock in session.locks
            or not _is_same(last.lock, client.id, opened.serial, request)
            or not self._relocks.try_retake(last)
        ):
            fallback(client, message)
            return
        self._relocks.last = None
        serial, number = last.lock.key.serial, last.number + 1
        session.locks[request.lock] = serial
        self._requests.add_holder(serial, session, request.lock, number)
        size = lck.LCK_LOCK_RESPONSE.size
        answer = LckLockResponse(LckRequest.LOCK, size, CsError.OK, 0, number, LckStatus.GRANTED)
        self._context.respond(client.id, lck.LCK_LOCK_RESPONSE.pack(answer))

    def unlock(self, fallback: Handler, client: Client, message: bytes) -> None:
        """Release a lock with a multicast that can be cancelled, or else pass the request to `fallback`."""
        session = self._requests.sessions[client.id]
        number = lck.LCK_UNLOCK_REQUEST.unpack(message).lock
        serial = session.locks.get(number, 0)
        holder = self._requests.holders.get(serial)
        lock = self._table.held(Key(self._context.nodeid, serial))
        encoded = encode(Unlock(self._context.wall_time, serial))
        if (
            holder is None
            or lock is None
            or not self._outbox.idle
            or not self._context.multicast_tentatively([encoded])
        ):
            fallback(client, message)
            return
        del session.locks[number]
        self._requests.drop_holder(serial)
        self._relocks.last = Unlocked(lock, holder.number, encoded)
        self._context.respond(client.id, pack_response(LckRequest.UNLOCK, CsError.OK))


def _is_same(lock: Lock, client: int, opened: int, request: LckLockRequest) -> bool:
    """Return True if the request matches the lock in client, thread, handle, mode and flags."""
    ignored = int(LckFlag.NO_QUEUE | LckFlag.TIMED)
    pending = client, request.thread, opened, request.mode, request.flags & ~ignored
    had = lock.owner.client, lock.owner.thread, lock.opened.serial, lock.mode, lock.flags & ~ignored
    return pending == had
