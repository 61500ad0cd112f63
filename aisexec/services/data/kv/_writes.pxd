"""Revisions are Python numbers here, so that no value from another node or a disk can overflow."""

cimport cython
from libc.stdint cimport int64_t


cdef class EntryTable:
    cdef public list _chunks, _fences
    cdef public Py_ssize_t _count, size
    cdef Py_ssize_t chunk_keys_max

    cdef Py_ssize_t chunk_of(self, bytes key) except -1
    cdef find(self, bytes key)
    cdef set(self, entry)


@cython.final
cdef class Revision:
    cdef readonly object number, events
    cdef readonly int64_t size, earlier


cdef class RevisionLog:
    cdef readonly object _revisions, _dropped
    cdef public object compacted
    cdef public int64_t _bytes, _added
    cdef int64_t events_max, bytes_max

    cdef add(self, number, events, int64_t size)
    cdef drop_before(self, revision)


cdef class StoreCore:
    cdef public object revision
    cdef public dict leases
    cdef public list _events, selections, replaced
    cdef public Py_ssize_t _event_bytes
    cdef EntryTable table
    cdef RevisionLog log

    cdef Py_ssize_t count_keys(self, bytes key, bytes end) except -1
    cdef list read_keys(self, bytes key, bytes end, limit)
    cdef write(self, bytes key, bytes value, lease)
    cdef set(self, entry, previous)
    cdef end_revision(self)
