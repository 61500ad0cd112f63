# cython: language_level=3, cdivision=True
"""The messages of one queue and priority, and the loops over all of them (see _message_list.pyi)."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.list cimport PyList_GET_ITEM
from libc.stdint cimport uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from itertools import islice

from aisexec.services.data.msg import items as layout
from aisexec.services.data.msg import limits

cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void *)

cdef enum:
    HEAD_SIZE = 16
    IDENT_SIZE = 12
    IDENT_AT = 16
    SIZE_AT = 36
    COPIES_AT = 44
    STORED_SIZE = 48
    REMOVED_MIN = 32  # the free slots at the front from which it is worth moving the messages
    FILTER_SIZE = 65536

assert (layout.HEAD_SIZE, layout.IDENT_SIZE, layout.STORED_IDENT_AT) == (HEAD_SIZE, IDENT_SIZE, IDENT_AT)
assert (layout._SIZE_AT, layout._COPIES_AT, layout.MSG_STORED.size) == (SIZE_AT, COPIES_AT, STORED_SIZE)

cdef uint32_t ABSENT = layout.ABSENT, COPY = layout.COPY, SIZE = layout.SIZE
cdef uint64_t BLOCK_BYTES = limits.MSG_BLOCK_BYTES
cdef Py_ssize_t BLOCK_MESSAGES_MAX = limits.MSG_HEADS_MAX


cdef inline uint32_t u32(const uint8_t *at) noexcept:
    return at[0] | <uint32_t>at[1] << 8 | <uint32_t>at[2] << 16 | <uint32_t>at[3] << 24


cdef inline uint64_t u64(const uint8_t *at) noexcept:
    return u32(at) | <uint64_t>u32(at + 4) << 32


cdef inline uint64_t mix(uint64_t value) noexcept:
    """Return the output function of SplitMix64 (G. Steele et al., 2014), which is a bijection."""
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9ULL
    value = (value ^ value >> 27) * 0x94D049BB133111EBULL
    return value ^ value >> 31


cdef inline const uint8_t *data_of(bytes item) except NULL:
    if len(item) != HEAD_SIZE and len(item) < STORED_SIZE:
        raise ValueError(f"{len(item)} bytes are neither a message nor a placeholder")
    return <const uint8_t *>PyBytes_AS_STRING(item)


@cython.final
@cython.no_gc
cdef class MessageList:
    cdef list items
    cdef Py_ssize_t removed

    def __cinit__(self, items=()):
        self.items = list(items)
        PyObject_GC_UnTrack(<void *>self.items)  # bytes form no cycles, but a collection would visit each

    def __reduce__(self):
        return MessageList, (self.items[self.removed:],)

    def __len__(self):
        return len(self.items) - self.removed

    def __iter__(self):
        return islice(self.items, self.removed, None)

    cdef Py_ssize_t slot(self, Py_ssize_t index) except -1:
        index += len(self.items) if index < 0 else self.removed
        if not self.removed <= index < len(self.items):
            raise IndexError("the list has no message at this index")
        return index

    cdef Py_ssize_t nearest_slot(self, Py_ssize_t index) except -1:
        return self.removed + min(max(index, 0), len(self.items) - self.removed)

    def __getitem__(self, Py_ssize_t index):
        return self.items[self.slot(index)]

    def __setitem__(self, Py_ssize_t index, item):
        self.items[self.slot(index)] = item

    def append(self, item, /):
        self.items.append(item)

    def extend(self, items, /):
        self.items.extend(items)

    def pop(self):
        return self.items.pop(self.slot(-1))

    def popleft(self):
        item = self.items[self.slot(0)]
        self.items[self.removed] = None
        self.removed += 1
        if self.removed >= REMOVED_MIN and 2 * self.removed > len(self.items):
            del self.items[:self.removed]
            self.removed = 0
        return item

    cpdef list between(self, Py_ssize_t start, Py_ssize_t stop):
        return self.items[self.nearest_slot(start):self.nearest_slot(stop)]

    def heads(self, Py_ssize_t start, Py_ssize_t stop):
        cdef list some = self.between(start, stop)
        cdef bytes item, heads = PyBytes_FromStringAndSize(NULL, HEAD_SIZE * len(some))
        cdef uint8_t *head = <uint8_t *>PyBytes_AS_STRING(heads)
        cdef const uint8_t *data
        for item in some:
            data = data_of(item)
            if len(item) == HEAD_SIZE:
                memcpy(head, data, HEAD_SIZE)
                head[HEAD_SIZE - 1] |= ABSENT >> 24
            else:
                memcpy(head, data + IDENT_AT, IDENT_SIZE)
                memcpy(head + IDENT_SIZE, data + SIZE_AT, 4)
                if u32(data + COPIES_AT):
                    head[HEAD_SIZE - 1] |= COPY >> 24
            head += HEAD_SIZE
        return heads

    def split(self, Py_ssize_t start, Py_ssize_t stop):
        cdef list complete = [], placeholders = []
        cdef uint64_t used = 0
        cdef Py_ssize_t slot
        cdef bytes item
        for slot in range(self.nearest_slot(start), self.nearest_slot(stop)):
            item = self.items[slot]
            if len(item) == HEAD_SIZE:
                placeholders.append(item)
            else:
                used += u32(data_of(item) + SIZE_AT)
                complete.append(item)
        return complete, placeholders, used

    def find(self, idents, Py_ssize_t start, Py_ssize_t stop):
        cdef uint8_t[FILTER_SIZE] may_match  # by the low bits of the serial number; it saves most look-ups
        cdef dict found = {}
        cdef bytes item, ident
        cdef const uint8_t *data
        cdef Py_ssize_t slot
        memset(may_match, 0, FILTER_SIZE)
        for ident in idents:
            if len(ident) == IDENT_SIZE:
                may_match[u32(ident) % <uint32_t>FILTER_SIZE] = True
        for slot in range(self.nearest_slot(start), self.nearest_slot(stop)):
            item = self.items[slot]
            data = data_of(item) + (0 if len(item) == HEAD_SIZE else <int>IDENT_AT)
            if may_match[u32(data) % <uint32_t>FILTER_SIZE]:
                ident = data[:IDENT_SIZE]
                if ident in idents:
                    found.setdefault(ident, slot - self.removed)
                    if len(found) == len(idents):
                        break
        return found

    def count_identical(self, MessageList other not None, Py_ssize_t start, Py_ssize_t stop):
        cdef Py_ssize_t own = self.nearest_slot(start), its = other.nearest_slot(start), count = 0
        cdef Py_ssize_t most = min(self.nearest_slot(stop) - own, other.nearest_slot(stop) - its)
        while count < most:
            if PyList_GET_ITEM(self.items, own + count) != PyList_GET_ITEM(other.items, its + count):
                break
            count += 1
        return count

    def block(self, Py_ssize_t start, uint64_t seed):
        cdef Py_ssize_t first = self.nearest_slot(start), slot = first, at
        cdef Py_ssize_t stop = min(first + BLOCK_MESSAGES_MAX, len(self.items))
        cdef uint64_t digest = mix(seed), used = 0
        cdef const uint8_t *data
        cdef bytes item
        if first == stop:
            return None
        while slot < stop and len(self.items[slot]) == HEAD_SIZE:
            slot += 1
        if slot > first:
            return 0, slot - first, 0
        while slot < stop:
            item = self.items[slot]
            if len(item) == HEAD_SIZE:
                break
            data = data_of(item)
            for at in range(0, STORED_SIZE, 8):
                digest = mix(digest ^ u64(data + at))
            used += u32(data + SIZE_AT)
            slot += 1
            if mix(u64(data + IDENT_AT)) % BLOCK_BYTES < <uint64_t>len(item):
                break
        return digest, slot - first, used


def split_heads(bytes heads not None):
    cdef list present = [], absent = []
    cdef const uint8_t *data = heads
    cdef uint64_t used = 0
    cdef uint32_t size
    cdef Py_ssize_t index
    for index in range(len(heads) // HEAD_SIZE):
        size = u32(data + IDENT_SIZE)
        if size & ABSENT:
            absent.append(data[:HEAD_SIZE])
        else:
            present.append(data[:HEAD_SIZE])
            used += size & SIZE
        data += HEAD_SIZE
    return present, absent, used
