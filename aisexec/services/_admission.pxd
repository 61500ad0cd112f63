from aisexec.totem._state cimport CoreState


cdef class MulticastAdmission:
    cdef bytes group
    cdef public Py_ssize_t waiting_max
    cdef Py_ssize_t overhead
    cdef public unsigned long long cpg_taken
    # True if no events are queued in memory for clients. In a ring of one node, long messages may then bypass
    # the token, which would otherwise wait for slow readers.
    cdef bint prompt
    cdef Py_ssize_t whole_room
    cdef public object watch

    cpdef int begin(self, bint prompt) except -1
    cpdef bint has_room(self, CoreState core, Py_ssize_t size) except -1
    cdef bint lacks_room(self, CoreState core, message) except -1
    cpdef Py_ssize_t take(self, totem, bytes head, list messages, Py_ssize_t first) except -1
