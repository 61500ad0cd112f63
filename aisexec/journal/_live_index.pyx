# cython: language_level=3, cdivision=True
"""The in-memory index of a journal.  See _live_index.pyi."""

cimport cython
from libc.stdint cimport int64_t, uint32_t

from aisexec.journal import records

cdef enum:
    # The keys are spread over this many dictionaries, because Python enlarges a dictionary in one step.
    # With a power of two, the keys of a shard would agree in the bits that select their place in it.
    SHARDS = 61
    NOT_LIVE = -1

cdef int PUT = records.Kind.PUT, DELETE = records.Kind.DELETE
cdef int64_t NO_SEGMENT = records.NO_SEGMENT, RECORD_OVERHEAD = records.RECORD_OVERHEAD


@cython.final
@cython.internal
@cython.no_gc
cdef class Slot:
    """A key that is live or has a segment.  The slots of a segment form a circular list with its head.

    The links own no reference, so that the garbage collector has nothing to visit.
    Invariant: a linked slot is in its shard, and a head is in `LiveIndex.heads` while its list has a slot.
    """

    cdef object key
    cdef int64_t size  # of the value, or NOT_LIVE
    cdef int64_t segment  # valid while the slot is linked
    cdef void *before  # NULL while the key has no segment
    cdef void *after


@cython.final
cdef class LiveIndex:
    cdef list shards
    cdef dict heads  # by segment
    cdef int64_t last_abandoned  # A key in this segment, or in an earlier one, counts as being in no segment.
    cdef Py_ssize_t count
    cdef readonly int64_t bytes

    def __cinit__(self):
        self.shards, self.heads = [{} for _ in range(SHARDS)], {}
        self.last_abandoned = NO_SEGMENT

    cdef inline dict shard(self, key):
        # The hash differs between runs, so nothing may depend on the order of the shards.
        return <dict>self.shards[<size_t>hash(key) % SHARDS]

    cdef inline Slot find(self, key):
        return <Slot>self.shard(key).get(key)

    cdef Slot find_or_add(self, key):
        cdef Slot slot = self.find(key)
        if slot is None:
            slot = Slot.__new__(Slot)
            slot.key, slot.size = key, NOT_LIVE
            self.shard(key)[key] = slot
        return slot

    cdef int drop_if_unused(self, Slot slot) except -1:
        if slot.size == NOT_LIVE and slot.before is NULL:
            del self.shard(slot.key)[slot.key]
        return 0

    cdef int resize(self, Slot slot, int64_t size) except -1:
        cdef int64_t overhead = RECORD_OVERHEAD + len(slot.key)
        if slot.size != NOT_LIVE:
            self.count -= 1
            self.bytes -= overhead + slot.size
        if size != NOT_LIVE:
            self.count += 1
            self.bytes += overhead + size
        slot.size = size
        return self.drop_if_unused(slot)

    cdef int unlink(self, Slot slot) except -1:
        cdef void *before = slot.before
        cdef void *after = slot.after
        if before is NULL:
            return 0
        (<Slot>before).after = after
        (<Slot>after).before = before
        slot.before = slot.after = NULL
        if before == after:  # only the head is left
            del self.heads[slot.segment]
        return 0

    cdef int place(self, Slot slot, int64_t segment) except -1:
        """Make the slot the last of a segment, unless it is in that segment already."""
        cdef Slot head
        if slot.before is not NULL and slot.segment == segment:
            return 0
        self.unlink(slot)
        head = <Slot>self.heads.get(segment)
        if head is None:
            head = Slot.__new__(Slot)
            head.before = head.after = <void *>head
            self.heads[segment] = head
        slot.segment = segment
        slot.before = head.before
        slot.after = <void *>head
        (<Slot>head.before).after = <void *>slot
        head.before = <void *>slot
        return 0

    def __contains__(self, key):
        cdef Slot slot = self.find(key)
        return slot is not None and slot.size != NOT_LIVE

    def __len__(self):
        return self.count

    def add(self, key, int64_t size):
        assert size >= 0
        self.resize(self.find_or_add(key), size)

    cpdef forget(self, key):
        cdef Slot slot = self.find(key)
        if slot is not None:
            self.unlink(slot)
            self.resize(slot, NOT_LIVE)

    def on_changes(self, changes):
        cdef int kind
        cdef uint32_t offset
        cdef int64_t size
        cdef Slot slot
        for kind, key, offset, data in changes:
            size = <int64_t>offset + len(data)
            slot = self.find_or_add(key)
            if kind == DELETE:
                size = NOT_LIVE
            elif kind != PUT:
                size = max(size, slot.size)
            self.resize(slot, size)

    def on_written(self, changes, int64_t segment):
        cdef int kind
        cdef Slot slot
        for kind, key, _, _ in changes:
            slot = self.find_or_add(key)
            if kind == DELETE:
                self.unlink(slot)
                self.drop_if_unused(slot)
            elif kind == PUT or slot.before is NULL:  # a patch needs the value that it changes
                self.place(slot, segment)

    def move(self, key, int64_t segment):
        self.place(self.find_or_add(key), segment)

    def abandon_segments(self, int64_t last, dropped):
        cdef Slot slot
        assert last >= self.last_abandoned
        self.last_abandoned = last
        for key in dropped:
            slot = self.find(key)
            if slot is None or slot.size == NOT_LIVE:
                self.forget(key)
            elif slot.before is NULL:
                self.place(slot, NO_SEGMENT)

    def segment_of(self, key):
        cdef Slot slot = self.find(key)
        return None if slot is None or slot.before is NULL else slot.segment

    def oldest(self, current):
        if not self.heads:
            return current
        cdef int64_t oldest = min(self.heads)
        return oldest if oldest > self.last_abandoned else NO_SEGMENT

    def oldest_key(self):
        cdef Slot head = self.heads[min(self.heads)]
        return (<Slot>head.after).key
