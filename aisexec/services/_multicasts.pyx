# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Compiled delivery of multicasts to local clients (see _multicasts.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int32_t, uint16_t, uint32_t
from libc.string cimport memcmp, memcpy

from aisexec.totem._assembly cimport Sink
from aisexec_ipc._event_batch cimport Batches, EventBatch

from aisexec.services.base.messages import CPG_MCAST, EXEC_HEADER, GROUP_NAME, GROUP_SERVICES, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.corosync.cpg.joinlist import MCAST, SERVICE, exec_name
from aisexec.services.data.evs import messages as evs_messages
from aisexec_ipc.layouts import evs as evs_layouts
from aisexec_ipc.layouts.cpg import DELIVER_EVENT, DELIVER_MAX, pack_deliver

cdef enum:
    TARGETS_MAX = 4096  # cached (node, group) pairs

# Each service message is prefixed with a list of one Totem group, whose name is one byte long.
cdef uint16_t GROUP_COUNT = 1
cdef uint16_t GROUP_LENGTH = len(GROUP_SERVICES)
cdef unsigned char GROUP_BYTE = GROUP_SERVICES[0]
cdef enum:
    PREFIX = 5
assert len(GROUP_SERVICES) == 1

cdef int32_t MCAST_ID = exec_id(SERVICE, MCAST)
cdef size_t MCAST_HEAD = CPG_MCAST.size
cdef size_t ID_AT = CPG_MCAST.offset_of("header") + EXEC_HEADER.offset_of("id")
cdef size_t GROUP_AT = CPG_MCAST.offset_of("group")
cdef size_t GROUP_SIZE = GROUP_NAME.size
cdef size_t MSGLEN_AT = CPG_MCAST.offset_of("msglen")
cdef size_t PID_AT = CPG_MCAST.offset_of("pid")

cdef size_t EVENT_HEAD = DELIVER_EVENT.size
cdef size_t EVENT_SIZE_AT = DELIVER_EVENT.offset_of("size")
cdef size_t EVENT_MSGLEN_AT = DELIVER_EVENT.offset_of("msglen")
cdef size_t EVENT_PID_AT = DELIVER_EVENT.offset_of("pid")
cdef uint32_t LONGEST = DELIVER_MAX

cdef int32_t EVS_MCAST_ID = exec_id(evs_messages.SERVICE, evs_messages.MCAST)
cdef size_t EVS_MCAST_HEAD = evs_messages.EVS_MCAST.size
cdef size_t EVS_COUNT_AT = evs_messages.EVS_MCAST.offset_of("group_count")
cdef size_t EVS_GROUP_SIZE = evs_layouts.GROUP_SIZE
cdef uint32_t EVS_GROUPS_MAX = evs_layouts.GROUPS_PER_MESSAGE_MAX
cdef size_t EVS_LONGEST = evs_layouts.MESSAGE_MAX
cdef bytes EVS_EVENT = evs_layouts.pack_deliver(0, 0)
cdef size_t EVS_EVENT_HEAD = len(EVS_EVENT)
cdef size_t EVS_EVENT_SIZE_AT = evs_layouts.EVS_DELIVER_EVENT.offset_of("size")
cdef size_t EVS_EVENT_NODEID_AT = evs_layouts.EVS_DELIVER_EVENT.offset_of("nodeid")
cdef size_t EVS_EVENT_MSGLEN_AT = evs_layouts.EVS_DELIVER_EVENT.offset_of("message_size")


cdef class Target:
    pass


cdef inline uint32_t u32(const unsigned char *at) noexcept:
    cdef uint32_t value
    memcpy(&value, at, 4)
    return value


cdef inline void write_event_head(char *event, Target target, const unsigned char *message) noexcept:
    """Write the header of the event that delivers the CPG multicast `message`."""
    cdef uint32_t event_size = <uint32_t>EVENT_HEAD + u32(message + MSGLEN_AT)
    memcpy(event, PyBytes_AS_STRING(target.head), EVENT_HEAD)
    memcpy(event + EVENT_SIZE_AT, &event_size, 4)
    memcpy(event + EVENT_MSGLEN_AT, message + MSGLEN_AT, 4)
    memcpy(event + EVENT_PID_AT, message + PID_AT, 4)


cdef class Multicasts(Sink):
    def __init__(self, Batches batches not None, receivers):
        self.batches = batches
        self.receivers = receivers
        self.targets = {}

    def forget(self):
        if self.last is not None:
            self.last = None
            self.targets.clear()

    cdef Target target(self, uint32_t nodeid, const unsigned char *group):
        cdef Target found = self.last
        cdef bytes raw
        if (found is not None and found.nodeid == nodeid
                and memcmp(<const char *>found.group, group, GROUP_SIZE) == 0):
            return found
        raw = (<const char *>group)[:GROUP_SIZE]
        found = self.targets.get((nodeid, raw))
        if found is None:
            name = exec_name(GROUP_NAME.unpack(raw))
            found = Target.__new__(Target)
            found.nodeid = nodeid
            found.group = raw
            found.receivers = tuple(self.receivers(nodeid, name))
            found.head = pack_deliver(name, nodeid, 0, 0)
            if len(self.targets) >= TARGETS_MAX:
                self.targets.clear()
            self.targets[nodeid, raw] = found
        self.last = found
        return found

    cdef int take(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1:
        cdef uint16_t number
        if size < PREFIX:
            return 0
        memcpy(&number, message, 2)
        if number != GROUP_COUNT:
            return 0
        memcpy(&number, message + 2, 2)
        if number != GROUP_LENGTH or message[4] != GROUP_BYTE:
            return 0
        return self.take_message(nodeid, message + PREFIX, size - PREFIX)

    cdef int take_message(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1:
        """Deliver a message whose Totem group prefix has been removed. Return 1 if it was taken."""
        cdef int32_t ident
        cdef uint32_t msglen
        cdef Target target
        cdef char *event
        if size < EVS_MCAST_HEAD:
            return 0
        memcpy(&ident, message + ID_AT, 4)
        if ident == EVS_MCAST_ID:
            return self.take_evs(nodeid, message, size)
        target = self.accept(nodeid, message, size) if ident == MCAST_ID and size >= MCAST_HEAD else None
        if target is None:
            return 0
        if self.watch is not None:
            self.watch(nodeid, (<const char *>message)[:size])
        if not target.receivers:
            return 1
        if self.batch is None:
            self.batch = self.batches.open_batch()
        msglen = u32(message + MSGLEN_AT)
        event = self.batch.reserve(target.receivers, EVENT_HEAD + msglen)
        write_event_head(event, target, message)
        memcpy(event + EVENT_HEAD, message + MCAST_HEAD, msglen)
        return 1

    cdef int take_unjoined(self, uint32_t nodeid, list parts) except -1:
        """Deliver a CPG multicast whose parts become those of the event. Return 1 if it was taken."""
        cdef bytes head = bytes(parts[0][:MCAST_HEAD])
        cdef const unsigned char *message = head
        cdef size_t size = sum(map(len, parts))
        cdef Target target
        cdef bytes event_head
        if self.send_parts is None or <size_t>len(head) < MCAST_HEAD or <int32_t>u32(message + ID_AT) != MCAST_ID:
            return 0
        target = self.accept(nodeid, message, size) if u32(message + MSGLEN_AT) == size - MCAST_HEAD else None
        if target is None:
            return 0
        if self.watch is not None:
            self.watch(nodeid, b"".join(parts))
        event_head = PyBytes_FromStringAndSize(NULL, EVENT_HEAD)
        write_event_head(PyBytes_AS_STRING(event_head), target, message)
        self.send_parts(target.receivers, event_head, parts[0][MCAST_HEAD:], *parts[1:])
        return 1

    cdef Target accept(self, uint32_t nodeid, const unsigned char *head, size_t size):
        """Count a CPG multicast of `size` bytes and return its target, or return None if it is invalid."""
        cdef uint32_t msglen = u32(head + MSGLEN_AT)
        cdef Target target
        if msglen > LONGEST or msglen > size - MCAST_HEAD:
            return None
        try:
            target = self.target(nodeid, head + GROUP_AT)
        except AnomalyError:
            return None
        self.taken += 1
        return target

    cdef int take_evs(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1:
        cdef uint32_t count
        cdef uint32_t msglen
        cdef uint32_t event_size
        cdef size_t start
        cdef tuple receivers
        cdef char *event
        memcpy(&count, message + EVS_COUNT_AT, 4)
        if self.evs_receivers is None or count > EVS_GROUPS_MAX:
            return 0
        start = EVS_MCAST_HEAD + EVS_GROUP_SIZE * count
        if size < start or size - start > EVS_LONGEST:
            return 0
        receivers = self.evs_receivers((<const char *>message)[EVS_MCAST_HEAD:start])
        if self.watch is not None:
            self.watch(nodeid, (<const char *>message)[:size])
        if not receivers:
            return 1
        if self.batch is None:
            self.batch = self.batches.open_batch()
        msglen = <uint32_t>(size - start)
        event_size = <uint32_t>EVS_EVENT_HEAD + msglen
        event = self.batch.reserve(receivers, event_size)
        memcpy(event, <const char *>EVS_EVENT, EVS_EVENT_HEAD)
        memcpy(event + EVS_EVENT_SIZE_AT, &event_size, 4)
        memcpy(event + EVS_EVENT_NODEID_AT, &nodeid, 4)
        memcpy(event + EVS_EVENT_MSGLEN_AT, &msglen, 4)
        memcpy(event + EVS_EVENT_HEAD, message + start, msglen)
        return 1
