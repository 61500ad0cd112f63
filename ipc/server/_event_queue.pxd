from aisexec_ipc._event_batch cimport EventBatch
from aisexec_ipc._ring cimport Ring


cdef struct Block:
    Block *next
    size_t capacity
    size_t used
    size_t taken


cdef class EventQueue:
    cdef Block *first
    cdef Block *last
    cdef Py_ssize_t count

    cdef char *room(self, size_t size) except NULL
    cdef int keep(self, const void *event, size_t size) except -1
    cdef void drop_first(self) noexcept
