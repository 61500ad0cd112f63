from aisexec_ipc._event_batch cimport EventBatch


cdef extern from "ring.h" nogil:
    ctypedef struct ipc_ring:
        pass


cdef class Ring:
    cdef ipc_ring *ring
    cdef int busy
    cdef readonly str base
    cdef public dict payload_size_offsets

    cdef int check(self) except -1
    cdef ssize_t wait(self, int timeout_ms) except -2
    cdef bytes take(self, ssize_t size)
    cdef object take_split(self, const char *chunk, ssize_t size)
    cdef int copy_out(self, void *to, const char *start, size_t size) except -1
    cpdef bint write(self, parts) except -1
    cdef bint put(self, const void *chunk, size_t size) except -1
    cpdef read(self, int timeout_ms=*)
    cpdef list read_many(self, int limit, ssize_t size_limit=*)
    cpdef Py_ssize_t write_batch(self, EventBatch batch, Py_ssize_t first, Py_ssize_t last) except -1
