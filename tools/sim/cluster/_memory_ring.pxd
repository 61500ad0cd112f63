from aisexec_ipc._ring cimport Ring


cdef class MemoryRing(Ring):
    cdef object chunks
    cdef Py_ssize_t used
    cdef public Py_ssize_t unread
    cdef Py_ssize_t size
    cdef int level
    cdef object written

    cdef bint keep(self, bytes chunk) except -1
