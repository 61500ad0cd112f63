# cython: language_level=3
"""The node's fields that every turn of the loop reads. _state.pyi documents them."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_GET_SIZE
from libc.math cimport INFINITY
from libc.string cimport memcpy

from aisexec.node.effects import Event, Respond, WriteJournal

cdef enum:
    # Up to this size, copying an event into a batch is cheaper than leaving it to the Python loop.
    SHORT_MAX = 4096

cdef object new_tuple = tuple.__new__


cdef class SyncState:
    pass


cdef class NodeState(Batches):
    def __cinit__(self):
        self.alarm_at = INFINITY

    cdef double next_due(self) noexcept:
        cdef int slot = self.core.timers.first()
        return self.alarm_at if slot < 0 else min(self.alarm_at, self.core.timers.deadlines[slot])

    cpdef object next_timer(self):
        cdef double due = self.next_due()
        return None if due == INFINITY else due

    cpdef EventBatch open_batch(self):
        cdef EventBatch batch = EventBatch.__new__(EventBatch)
        if self.held is not None:
            self.held.append(batch)
            return batch
        self.collect()
        self.effects.append(batch)
        return batch

    cpdef void respond(self, client, message) except *:
        self.collect()
        self.multicasts.batch = None
        self.effects.append(new_tuple(Respond, (client, message)))

    cpdef void tell(self, client, tuple parts) except *:
        cdef Py_ssize_t size = short_size(parts)
        cdef char *place
        if self.held is not None or size < 0:
            self.emit_event(Event(client, parts))
            return
        self.multicasts.batch = None
        place = self.open_batch().reserve((client,), size)
        for part in parts:
            memcpy(place, PyBytes_AS_STRING(part), PyBytes_GET_SIZE(part))
            place += PyBytes_GET_SIZE(part)

    cpdef list take_client_effects(self):
        cdef list effects = self.effects
        self.multicasts.batch = None
        self.effects = []
        return effects

    cpdef object take_journal_step(self):
        cdef object ask = self.next_journal_step
        if ask is None:
            return None
        self.next_journal_step = None
        step = ask()
        return None if step is None else new_tuple(WriteJournal, (step,))

    cpdef void collect(self) except *:
        cdef list made = self.core.effects
        if made:
            self.core.effects = []
            self.effects += made


cdef Py_ssize_t short_size(tuple parts) except -2:
    """Return the size of an event, or -1 if it is too long for a batch or is not made of bytes objects."""
    cdef Py_ssize_t size = 0
    for part in parts:
        if not PyBytes_CheckExact(part):
            return -1
        size += PyBytes_GET_SIZE(part)
    return size if size <= SHORT_MAX else -1
