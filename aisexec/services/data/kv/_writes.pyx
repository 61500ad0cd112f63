# cython: language_level=3
"""The parts of the store that every put goes through.  See _writes.pyi."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int64_t
from libc.string cimport memcmp

from aisexec_ipc._structures cimport structure

from bisect import insort
from collections import deque

from aisexec_ipc import kv

cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void *)

cdef enum:  # the fields of an Entry
    KEY, VALUE, CREATED, MODIFIED, VERSION, LEASE

cdef type Entry = kv.Entry, Event = kv.Event
cdef object OWN_LEASE_MIN = kv.OWN_LEASE_MIN


cdef inline object acyclic(type kind, tuple fields):
    """Return a structure that the garbage collector need not visit.  The store keeps very many of them."""
    made = structure(kind, fields)
    PyObject_GC_UnTrack(<void *>made)
    return made


cdef inline tuple fields_of(entry):
    if type(entry) is not Entry:
        raise TypeError(f"{entry!r} is not an entry")
    return <tuple>entry


cdef class EntryTable:
    def __cinit__(self):
        self._chunks, self._fences = [], []

    def __init__(self, Py_ssize_t chunk_keys_max):
        self.chunk_keys_max = chunk_keys_max

    cdef Py_ssize_t chunk_of(self, bytes key) except -1:
        """Return `bisect_right(self._fences, key)`."""
        cdef Py_ssize_t low = 0, high = len(self._fences), size = len(key), middle
        cdef bytes fence
        cdef int order
        while low < high:
            middle = (low + high) // 2
            fence = self._fences[middle]
            order = memcmp(PyBytes_AS_STRING(key), PyBytes_AS_STRING(fence), min(len(fence), size))
            if order < 0 or (order == 0 and size < len(fence)):
                high = middle
            else:
                low = middle + 1
        return low

    cdef find(self, bytes key):
        cdef dict entries = self._chunks[self.chunk_of(key)].entries
        return entries.get(key)

    def get(self, bytes key not None, default=None):
        entry = self.find(key)
        return default if entry is None else entry

    cdef set(self, entry):
        cdef tuple fields = fields_of(entry)
        cdef bytes key = fields[KEY]
        cdef Py_ssize_t number = self.chunk_of(key), growth = len(fields[VALUE])
        chunk = self._chunks[number]
        cdef dict entries = chunk.entries
        previous = entries.get(key)
        if previous is None:
            insort(chunk.keys, key)
            self._count += 1
            growth += len(key)
        else:
            growth -= len(fields_of(previous)[VALUE])
            if fields_of(previous)[LEASE]:
                chunk.add_lease(fields_of(previous)[LEASE], -1)
        if fields[LEASE]:
            chunk.add_lease(fields[LEASE], 1)
        entries[key] = entry
        if growth:
            chunk.size += growth
            self.size += growth
        if len(entries) > self.chunk_keys_max:
            self._split(number)

    def put(self, entry):
        self.set(entry)


@cython.final
@cython.no_gc
cdef class Revision:
    pass


cdef class RevisionLog:
    def __cinit__(self):
        self._revisions, self._dropped = deque(), deque()

    def __init__(self, int64_t events_max, int64_t bytes_max):
        self.events_max, self.bytes_max = events_max, bytes_max

    cdef add(self, number, events, int64_t size):
        cdef Revision newest = None, oldest
        own = self._revisions
        if own:
            newest = own[-1]
        if newest is not None and newest.number == number:
            assert isinstance(newest.events, list)  # only a transfer adds events one by one
            newest.events += events
            newest.size += size
        else:
            newest = Revision.__new__(Revision)
            newest.number, newest.events, newest.size, newest.earlier = number, events, size, self._added
            own.append(newest)
        self._added += len(events)
        self._bytes += size
        while len(own) > 1:
            oldest = own[0]
            if oldest.earlier >= self._added - self.events_max and self._bytes <= self.bytes_max:
                break
            self.drop_before(oldest.number + 1)
        if self._dropped:
            self._free_some()

    def extend(self, number, events, int64_t size):
        self.add(number, events, size)

    cdef drop_before(self, revision):
        cdef Revision oldest
        own, self.compacted = self._revisions, revision
        while own:
            oldest = own[0]
            if oldest.number >= revision:
                break
            own.popleft()
            self._bytes -= oldest.size
            if type(oldest.events) is not list:
                self._on_dropped(oldest.events)

    def compact(self, revision):
        self.drop_before(revision)


cdef class StoreCore:
    def __cinit__(self):
        self.table, self.log = EntryTable(0), RevisionLog(0, 0)
        self.revision, self.leases = 1, {}
        self._events, self.selections, self.replaced = [], [], []

    def __init__(self, EntryTable entries not None, RevisionLog history not None):
        self.table, self.log = entries, history

    @property
    def entries(self):
        return self.table

    @entries.setter
    def entries(self, EntryTable entries not None):
        self.table = entries

    @property
    def history(self):
        return self.log

    @history.setter
    def history(self, RevisionLog history not None):
        self.log = history

    cdef Py_ssize_t count_keys(self, bytes key, bytes end) except -1:
        if end:
            return self.table.count(key, end)
        return self.table.find(key) is not None

    def count(self, bytes key not None, bytes end not None):
        return self.count_keys(key, end)

    cdef list read_keys(self, bytes key, bytes end, limit):
        if end:
            return self.table.read(key, end, limit)
        entry = self.table.find(key)
        return [] if entry is None else [entry]

    def read(self, bytes key not None, bytes end not None, limit=0):
        return self.read_keys(key, end, limit)

    cdef write(self, bytes key, bytes value, lease):
        cdef tuple old
        cdef Py_ssize_t size = len(key) + len(value)
        previous, revision = self.table.find(key), self.revision + 1
        if previous is None:
            entry = acyclic(Entry, (key, value, revision, revision, 1, lease))
        else:
            old = fields_of(previous)
            entry = acyclic(Entry, (old[KEY], value, old[CREATED], revision, old[VERSION] + 1, lease))
            size += len(old[VALUE])
            if old[LEASE] >= OWN_LEASE_MIN:
                self.replaced.append(previous)
        self.set(entry, previous)
        self._events.append(acyclic(Event, (entry, previous)))
        self._event_bytes += size
        return previous

    def put(self, bytes key not None, bytes value not None, lease):
        return self.write(key, value, lease)

    cdef set(self, entry, previous):
        cdef tuple fields = fields_of(entry)
        self.table.set(entry)
        if previous is not None and fields_of(previous)[LEASE] in self.leases:
            self.leases[fields_of(previous)[LEASE]].keys.discard(fields[KEY])
        if fields[LEASE] in self.leases:
            self.leases[fields[LEASE]].keys.add(fields[KEY])

    def _set(self, entry, previous):
        self.set(entry, previous)

    cdef end_revision(self):
        if not self._events:
            return []
        events, self._events = self._events, []
        self.revision += 1
        if self.selections:
            events, self.selections = self._with_deletions(events), []
        self.log.add(self.revision, events, self._event_bytes)
        self._event_bytes = 0
        return events

    def commit(self):
        return self.end_revision()
