# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Compiled fast path for releasing a lock and taking it again (see _relocks.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_GET_SIZE
from libc.stdint cimport int32_t, int64_t, uint16_t, uint32_t, uint64_t

from aisexec.services.data.lck.codec import Function
from aisexec.services.data.lck.messages import SERVICE
from aisexec.services.data.lck.relocks import Unlocked
from aisexec.services.base.messages import exec_id
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck as layouts
from aisexec_ipc.layouts.calls import pack_response


cdef packed struct LockRequest:  # aisexec_ipc.layouts.lck.LCK_LOCK_REQUEST
    int64_t id
    int64_t size
    uint64_t resource
    uint64_t lock
    uint64_t thread
    uint64_t signal
    int64_t timeout
    uint32_t mode
    uint32_t flags

cdef packed struct UnlockRequest:  # aisexec_ipc.layouts.lck.LCK_UNLOCK_REQUEST
    int64_t id
    int64_t size
    uint64_t lock
    uint64_t invocation

cdef packed struct LockResponse:  # aisexec_ipc.layouts.lck.LCK_LOCK_RESPONSE
    int64_t id
    int64_t size
    int64_t error
    uint64_t ticket
    uint64_t number
    uint32_t status
    uint32_t pad

cdef packed struct Op:  # aisexec.services.data.lck.codec.LCK_OP
    int64_t id
    int64_t size
    int64_t time
    uint64_t serial
    uint32_t detail
    uint32_t nodeid
    uint16_t name_size
    uint16_t[3] pad

cdef int64_t LOCK = int(layouts.LckRequest.LOCK)
cdef int64_t OK = int(CsError.OK)
cdef uint32_t GRANTED = int(layouts.LckStatus.GRANTED)
cdef uint32_t NO_QUEUE = int(layouts.LckFlag.NO_QUEUE)
cdef uint32_t TIMED = int(layouts.LckFlag.TIMED)
cdef int64_t UNLOCK_ID = exec_id(SERVICE, Function.UNLOCK)
cdef bytes UNLOCKED = pack_response(layouts.LckRequest.UNLOCK, CsError.OK)


cdef class RelockRequests:
    cdef object context
    cdef object here
    cdef object requests
    cdef object table
    cdef object outbox
    cdef object relocks

    def __init__(self, context, requests, table, outbox, relocks):
        self.context = context
        self.here = context.nodeid
        self.requests = requests
        self.table = table
        self.outbox = outbox
        self.relocks = relocks

    def lock(self, fallback, client, message):
        if not self.lock_again(client[0], message):
            fallback(client, message)

    def unlock(self, fallback, client, message):
        if not self.release(client[0], message):
            fallback(client, message)

    cdef bint lock_again(self, client, message) except -1:
        cdef const LockRequest *request
        cdef LockResponse response
        cdef object last = self.relocks.last
        cdef object session, opened, lock, owner, number
        if last is None or not PyBytes_CheckExact(message) or PyBytes_GET_SIZE(message) != sizeof(LockRequest):
            return False
        request = <const LockRequest *>PyBytes_AS_STRING(message)
        lock = (<tuple>last)[0]
        owner = lock.owner
        if ((<tuple>owner)[1] != client or request.thread != <uint64_t>(<tuple>owner)[2] or request.mode != <uint32_t>lock.mode
                or (request.flags ^ <uint32_t>lock.flags) & ~(NO_QUEUE | TIMED)):
            return False
        if request.timeout <= 0 and not request.flags & NO_QUEUE:
            return False
        session = self.requests.sessions.get(client)
        opened = None if session is None else session.opens.get(request.resource)
        if opened is None or (<tuple>opened)[1] != (<tuple>lock.opened)[1] or request.lock in session.locks:
            return False
        if not self.relocks.try_retake(last):
            return False
        self.relocks.last = None
        number = (<tuple>last)[1] + 1
        session.locks[request.lock] = (<tuple>lock.key)[1]
        self.requests.add_holder((<tuple>lock.key)[1], session, request.lock, number)
        response.id = LOCK
        response.size = sizeof(LockResponse)
        response.error = OK
        response.ticket = 0
        response.number = number
        response.status = GRANTED
        response.pad = 0
        self.context.respond(client, (<char *>&response)[:sizeof(LockResponse)])
        return True

    cdef bint release(self, client, message) except -1:
        # Must have the same effect as Requests._unlock.
        cdef const UnlockRequest *request
        cdef Op op
        cdef object session, serial, holder, lock
        cdef bytes encoded
        if not PyBytes_CheckExact(message) or PyBytes_GET_SIZE(message) != sizeof(UnlockRequest):
            return False
        request = <const UnlockRequest *>PyBytes_AS_STRING(message)
        session = self.requests.sessions.get(client)
        serial = None if session is None else session.locks.get(request.lock)
        if serial is None or not self.outbox.idle:
            return False
        holder = self.requests.holders.get(serial)
        lock = None if holder is None else self.table.held((self.here, serial))
        if lock is None:
            return False
        op.id = UNLOCK_ID
        op.size = sizeof(Op)
        op.time = self.context.wall_time
        op.serial = serial
        op.detail = op.nodeid = op.name_size = 0
        op.pad = [0, 0, 0]
        encoded = (<char *>&op)[:sizeof(Op)]
        if not self.context.multicast_tentatively((encoded,)):
            return False
        del session.locks[request.lock]
        self.requests.drop_holder(serial)
        self.relocks.last = Unlocked(lock, (<tuple>holder)[2], encoded)
        self.context.respond(client, UNLOCKED)
        return True
