# cython: language_level=3
"""An in-memory ring between a daemon and a simulated client (see _memory_ring.pyi)."""

from cpython.bytes cimport PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE

from aisexec_ipc._event_batch cimport EventBatch

from collections import deque

cdef enum:
    CHUNK_HEADER = 8


cdef class MemoryRing(Ring):
    def __init__(self, size, written=None):
        self.chunks = deque()
        self.size = size
        self.written = written

    cdef int check(self) except -1:
        return 0

    cdef bint keep(self, bytes chunk) except -1:
        cdef Py_ssize_t size = PyBytes_GET_SIZE(chunk) + CHUNK_HEADER
        if self.used + self.unread + size > self.size:
            return False
        self.used += size
        self.chunks.append(chunk)
        return True

    cpdef bint write(self, parts) except -1:
        cdef bytes chunk = parts if PyBytes_CheckExact(parts) else b"".join(parts)
        if not self.keep(chunk):
            return False
        if self.written is not None:
            self.written()
        return True

    cpdef Py_ssize_t write_batch(self, EventBatch batch, Py_ssize_t first, Py_ssize_t last) except -1:
        cdef Py_ssize_t i
        cdef Py_ssize_t done = 0
        for i in range(first, last):
            if not self.keep(PyBytes_FromStringAndSize(batch.data + batch.spans[i].start, batch.spans[i].size)):
                break
            done += 1
        if done and self.written is not None:
            self.written()
        return done

    cdef bint put(self, const void *chunk, size_t size) except -1:
        if not self.keep(PyBytes_FromStringAndSize(<const char *>chunk, size)):
            return False
        if self.written is not None:
            self.written()
        return True

    cpdef read(self, int timeout_ms=0):
        cdef bytes chunk
        if not self.chunks:
            return None
        chunk = self.chunks.popleft()
        self.used -= PyBytes_GET_SIZE(chunk) + CHUNK_HEADER
        return chunk

    cpdef list read_many(self, int limit, ssize_t size_limit=-1):
        cdef list found = []
        cdef object chunk
        while limit > 0 and self.chunks:
            if size_limit >= 0:
                if PyBytes_GET_SIZE(self.chunks[0]) > size_limit:
                    break
                size_limit -= PyBytes_GET_SIZE(self.chunks[0])
            found.append(self.read())
            limit -= 1
        return found

    def pending(self):
        return len(self.chunks)

    def clear(self):
        self.chunks.clear()
        self.used = self.unread = 0

    @property
    def flow_level(self):
        return self.level

    @flow_level.setter
    def flow_level(self, int level):
        self.level = level

    def close(self, *, bint unlink=False):
        self.clear()
