from aisexec.services._multicasts cimport Multicasts
from aisexec.totem._state cimport CoreState
from aisexec_ipc._event_batch cimport Batches, EventBatch


cdef class SyncState:
    cdef public bint running


cdef class NodeState(Batches):
    cdef public double now
    cdef public list effects
    cdef public list held
    cdef public object clients
    cdef public double alarm_at
    cdef public SyncState sync
    cdef public CoreState core
    cdef public Multicasts multicasts
    cdef public object next_journal_step
    cdef public long long expected_requests
    cdef public bint must_pace_clients

    cdef double next_due(self) noexcept
    cpdef object next_timer(self)
    cpdef void respond(self, client, message) except *
    cpdef void tell(self, client, tuple parts) except *
    cpdef list take_client_effects(self)
    cpdef object take_journal_step(self)
    cpdef void collect(self) except *
