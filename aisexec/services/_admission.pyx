# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Compiled path from clients' multicast requests to Totem's packer (see _admission.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_GET_SIZE
from cpython.list cimport PyList_GET_ITEM, PyList_GET_SIZE
from libc.stdint cimport int32_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy

from aisexec.totem._packing cimport Packer, iovec
from aisexec.totem._state cimport CoreState
from aisexec.totem._visit cimport take_up

from aisexec.limits import ADMISSION_VISITS
from aisexec.services.base.messages import exec_id
from aisexec.services.corosync.cpg import joinlist as cpg_joinlist
from aisexec.totem import stack
from aisexec_ipc.layouts import calls
from aisexec_ipc.layouts import cpg as cpg_layouts
from aisexec_ipc.layouts import evs as evs_layouts


cdef packed struct McastRequest:  # aisexec_ipc.layouts.cpg.MCAST_REQUEST
    int32_t id
    int32_t pad1
    int32_t size
    int32_t pad2
    int32_t unused
    int32_t pad3
    uint32_t guarantee
    int32_t pad4
    uint32_t msglen
    int32_t pad5

cdef packed struct CpgMcast:  # aisexec.services.base.messages.CPG_MCAST
    int32_t id
    int32_t pad1
    int32_t size
    int32_t pad2
    uint32_t group_length
    int32_t pad3
    char group[128]
    uint32_t msglen
    int32_t pad4
    uint32_t pid
    int32_t pad5
    uint32_t nodeid
    int32_t pad6
    uint64_t conn

cdef enum:
    MCAST = 2  # CpgRequest
    SAFE = 3  # Guarantee
    PARTS = 4
    EXEC_HEADER = 16
    HEAD_MAX = 2048
    # Message size from which a ring of one node delivers a message whole, without framing.
    WHOLE_MIN = 16384
    # Maximum total bytes of such messages in one turn.
    WHOLE_TOGETHER = 1048576

cdef Py_ssize_t REQUEST_MAX = stack.EXECUTIVE_MESSAGE_MAX
cdef int32_t CPG_MCAST_ID = exec_id(cpg_joinlist.SERVICE, cpg_joinlist.MCAST)
cdef Py_ssize_t CPG_PAYLOAD_MAX = cpg_layouts.DELIVER_MAX
cdef Py_ssize_t EVS_PAYLOAD_MAX = evs_layouts.MESSAGE_MAX
cdef Py_ssize_t PADDING_MAX = calls.PADDING_MAX
cdef Py_ssize_t _visits = ADMISSION_VISITS


cdef class MulticastAdmission:
    def __cinit__(self, bytes group not None, Py_ssize_t waiting_max, Py_ssize_t overhead):
        self.group = group
        self.waiting_max = waiting_max
        self.overhead = overhead

    cpdef bint has_room(self, CoreState core, Py_ssize_t size) except -1:
        return len(core.send_queue) < self.waiting_max + _visits * core.grown and core.has_room(size + self.overhead)

    cdef bint lacks_room(self, CoreState core, message) except -1:
        """Return True for a multicast that must wait for room. Other requests never wait."""
        return (ordinary(message, max(CPG_PAYLOAD_MAX, EVS_PAYLOAD_MAX)) is not NULL
                and not self.has_room(core, PyBytes_GET_SIZE(message)))

    cpdef int begin(self, bint prompt) except -1:
        self.prompt = prompt
        self.whole_room = WHOLE_TOGETHER
        return 0

    cpdef Py_ssize_t take(self, totem, bytes head, list messages, Py_ssize_t first) except -1:
        cdef CoreState core = totem.core
        cdef Packer packer = core.staging
        cdef uint16_t[2] group_head = [1, <uint16_t>PyBytes_GET_SIZE(self.group)]
        cdef Py_ssize_t index = first
        cdef Py_ssize_t size
        cdef const McastRequest *request
        cdef object message
        cdef char copied[HEAD_MAX]
        cdef CpgMcast *mcast = <CpgMcast *>copied
        cdef Py_ssize_t head_size = PyBytes_GET_SIZE(head)
        cdef Py_ssize_t payload_max = EVS_PAYLOAD_MAX
        cdef bint is_cpg
        cdef bint wakes = core.token_held
        cdef bint safe
        cdef iovec parts[PARTS]
        if packer is None:
            raise TypeError("a core without a packer")
        if not EXEC_HEADER <= head_size <= HEAD_MAX or first < 0:
            raise ValueError(f"head of {head_size} bytes, messages from {first}")
        memcpy(copied, PyBytes_AS_STRING(head), head_size)
        is_cpg = mcast.id == CPG_MCAST_ID
        if is_cpg:
            if head_size != sizeof(CpgMcast):
                raise ValueError(f"head of {head_size} bytes")
            payload_max = CPG_PAYLOAD_MAX
        parts[0].iov_base = group_head
        parts[0].iov_len = sizeof(group_head)
        parts[1].iov_base = PyBytes_AS_STRING(self.group)
        parts[1].iov_len = PyBytes_GET_SIZE(self.group)
        parts[2].iov_base = copied
        parts[2].iov_len = head_size
        while index < PyList_GET_SIZE(messages):
            message = messages[index]
            request = ordinary(message, payload_max)
            if request is NULL:
                break
            size = PyBytes_GET_SIZE(message)
            if not self.has_room(core, size):
                break
            safe = request.guarantee == SAFE
            mcast.size = <int32_t>(head_size + request.msglen)
            if is_cpg:
                mcast.msglen = request.msglen
            if self.prompt and WHOLE_MIN <= size <= self.whole_room and len(core.memb) == 1:
                self.whole_room -= size
                payload = memoryview(message)[sizeof(McastRequest) : sizeof(McastRequest) + request.msglen]
                if not totem.mailbox.submit(self.group, (copied[:head_size], payload), safe=safe):
                    break
                index += 1
                continue
            if wakes:
                if not take_up(core):
                    totem.wake()
                wakes = False
            parts[3].iov_base = <char *>request + sizeof(McastRequest)
            parts[3].iov_len = request.msglen
            packer.add_vector(parts, PARTS, safe, <bytes>message)
            index += 1
        if is_cpg:
            self.cpg_taken += index - first
        if self.watch is not None and index > first:
            self.watch(head, messages[first:index])
        return index - first


cdef const McastRequest *ordinary(object message, Py_ssize_t payload_max) noexcept:
    cdef Py_ssize_t size
    cdef const McastRequest *request
    if not PyBytes_CheckExact(message):
        return NULL
    size = PyBytes_GET_SIZE(message)
    if size < <Py_ssize_t>sizeof(McastRequest) or size >= REQUEST_MAX:
        return NULL
    request = <const McastRequest *>PyBytes_AS_STRING(message)
    if request.id != MCAST or request.size != size:
        return NULL
    if request.msglen > size - <Py_ssize_t>sizeof(McastRequest) or request.msglen > payload_max:
        return NULL
    # The packer would keep the whole request in memory, and count only its payload.
    if size - <Py_ssize_t>sizeof(McastRequest) - <Py_ssize_t>request.msglen > PADDING_MAX:
        return NULL
    return request
