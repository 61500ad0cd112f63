# cython: language_level=3, boundscheck=False, wraparound=False
"""A queue for events that do not fit into a client's ring.  See _event_queue.pyi."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport uint32_t
from libc.stdlib cimport free, malloc
from libc.string cimport memcpy

from aisexec_ipc._event_batch cimport EventBatch, Span
from aisexec_ipc._ring cimport Ring

cdef enum:
    FIRST = 4096 - 64  # a small first block, since thousands of clients may each queue one event
    BLOCK = 65536 - 64
    SPARES_MAX = 16

# Full-size blocks are reused, because faulting in new pages costs more than copying the events.
cdef Block *spares = NULL
cdef int spare_count = 0


cdef Block *new_block(size_t size) except NULL:
    global spares, spare_count
    cdef Block *block = spares
    if size == BLOCK and block is not NULL:
        spares = block.next
        spare_count -= 1
    else:
        block = <Block *>malloc(sizeof(Block) + size)
        if block is NULL:
            raise MemoryError
        block.capacity = size
    block.next = NULL
    block.used = block.taken = 0
    return block


cdef void free_block(Block *block) noexcept:
    global spares, spare_count
    if block.capacity == BLOCK and spare_count < SPARES_MAX:
        block.next = spares
        spares = block
        spare_count += 1
    else:
        free(block)


cdef char *reserve(EventQueue queue, size_t size) except NULL:
    """Append an event of `size` bytes, and return the place to which the caller must copy it."""
    cdef uint32_t length = <uint32_t>size
    cdef char *place
    if size != length:
        raise OverflowError(f"event of {size} bytes")
    place = queue.room(sizeof(length) + size)
    memcpy(place, &length, sizeof(length))
    queue.count += 1
    return place + sizeof(length)


cdef Py_ssize_t copy_part(char *place, part) except -1:
    """Copy a buffer to `place` unless that is NULL, and return the buffer's size."""
    cdef Py_buffer view
    cdef Py_ssize_t size
    PyObject_GetBuffer(part, &view, PyBUF_SIMPLE)
    size = view.len
    if place is not NULL and size:
        memcpy(place, view.buf, size)
    PyBuffer_Release(&view)
    return size


cdef class EventQueue:
    def __cinit__(self):
        self.first = self.last = NULL

    def __dealloc__(self):
        while self.first is not NULL:
            self.drop_first()

    def __len__(self):
        return self.count

    def append(self, *parts):
        cdef size_t size = 0
        cdef char *place
        for part in parts:
            size += copy_part(NULL, part)
        place = reserve(self, size)
        for part in parts:
            place += copy_part(place, part)

    def extend(self, EventBatch batch not None, Py_ssize_t first, Py_ssize_t last):
        cdef const Span *span
        cdef Py_ssize_t index
        if not 0 <= first <= last <= batch.count:
            raise IndexError(f"events {first}..{last} of {batch.count}")
        for index in range(first, last):
            span = &batch.spans[index]
            self.keep(batch.data + span.start, span.size)

    def write(self, Ring ring not None):
        cdef Py_ssize_t before = self.count
        cdef Py_ssize_t written = 0
        cdef Block *block
        cdef const char *event
        cdef uint32_t size
        while self.count:
            block = self.first
            if block.taken == block.used:
                self.drop_first()
                continue
            event = <const char *>(block + 1) + block.taken
            memcpy(&size, event, sizeof(size))
            if not ring.put(event + sizeof(size), size):
                break
            block.taken += sizeof(size) + size
            self.count -= 1
            written += size
        if not self.count:
            self.clear()
        return before - self.count, written

    def clear(self):
        self.count = 0
        while self.first is not NULL:
            self.drop_first()

    cdef char *room(self, size_t size) except NULL:
        cdef Block *block = self.last
        if block is NULL or block.capacity - block.used < size:
            block = new_block(max(size, <size_t>(FIRST if block is NULL else BLOCK)))
            if self.last is NULL:
                self.first = block
            else:
                self.last.next = block
            self.last = block
        block.used += size
        return <char *>(block + 1) + block.used - size

    cdef int keep(self, const void *event, size_t size) except -1:
        memcpy(reserve(self, size), event, size)
        return 0

    cdef void drop_first(self) noexcept:
        cdef Block *block = self.first
        self.first = block.next
        if self.first is NULL:
            self.last = NULL
        free_block(block)
