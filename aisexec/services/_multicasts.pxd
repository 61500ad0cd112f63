from libc.stdint cimport uint32_t

from aisexec.totem._assembly cimport Sink
from aisexec_ipc._event_batch cimport Batches, EventBatch


cdef class Target:
    # The local receivers of one node's messages to one group, and the event header for them.
    cdef uint32_t nodeid
    cdef bytes group
    cdef tuple receivers
    cdef bytes head


cdef class Multicasts(Sink):
    cdef Batches batches
    cdef object receivers
    cdef dict targets
    cdef Target last
    cdef public EventBatch batch
    cdef public object watch
    cdef public unsigned long long taken
    cdef public object evs_receivers
    cdef public object send_parts

    cdef Target target(self, uint32_t nodeid, const unsigned char *group)
    cdef int take_message(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1
    cdef int take_unjoined(self, uint32_t nodeid, list parts) except -1
    cdef Target accept(self, uint32_t nodeid, const unsigned char *head, size_t size)
    cdef int take_evs(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1
