# cython: language_level=3, boundscheck=False, wraparound=False
"""A queue for events that do not fit into a client's ring.  See _event_queue.pyi."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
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


cdef class EventQueue:
    def __cinit__(self):
        self.first = self.last = NULL

    def __dealloc__(self):
        while self.first is not NULL:
            self.drop_first()

    def __len__(self):
        return self.count

    def append(self, bytes event not None):
        self.keep(PyBytes_AS_STRING(event), PyBytes_GET_SIZE(event))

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
        cdef uint32_t length = <uint32_t>size
        cdef char *place
        if size != length:
            raise OverflowError(f"event of {size} bytes")
        place = self.room(sizeof(length) + size)
        memcpy(place, &length, sizeof(length))
        memcpy(place + sizeof(length), event, size)
        self.count += 1
        return 0

    cdef void drop_first(self) noexcept:
        cdef Block *block = self.first
        self.first = block.next
        if self.first is NULL:
            self.last = NULL
        free_block(block)
