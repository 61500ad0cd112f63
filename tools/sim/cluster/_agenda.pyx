# cython: language_level=3, boundscheck=False, wraparound=False
"""The simulator's event queue and clock (see _agenda.pyi)."""

cimport cython


class TooManyEventsError(RuntimeError):
    pass


@cython.final
@cython.freelist(64)
cdef class Entry:
    pass


cdef inline bint before(Entry one, Entry other) noexcept:
    return one.at < other.at or (one.at == other.at and one.tie < other.tie)


cdef class Agenda:
    def __cinit__(self, *arguments, **options):
        self.heap = []
        self.woken = []

    @property
    def pending(self):
        return len(self.heap)

    def clear(self):
        self.heap.clear()

    def at(self, double when, action, *arguments):
        self.push(when, action, arguments)

    def later(self, double delay, action):
        self.push(self.now + delay, action, ())

    cpdef object push(self, double at, action, tuple arguments):
        cdef list heap = self.heap
        cdef Entry entry = Entry.__new__(Entry)
        cdef Py_ssize_t place = len(heap)
        self.tie += 1
        entry.at, entry.tie, entry.action, entry.arguments = at, self.tie, action, arguments
        heap.append(entry)
        while place and before(entry, <Entry>heap[(place - 1) >> 1]):
            heap[place] = heap[(place - 1) >> 1]
            place = (place - 1) >> 1
        heap[place] = entry

    cdef Entry pop(self):
        cdef list heap = self.heap
        cdef Entry first = <Entry>heap[0]
        cdef Entry last = <Entry>heap.pop()
        cdef Py_ssize_t size = len(heap), place = 0, child = 1
        while child < size:
            if child + 1 < size and before(<Entry>heap[child + 1], <Entry>heap[child]):
                child += 1
            if before(last, <Entry>heap[child]):
                break
            heap[place] = heap[child]
            place, child = child, 2 * child + 1
        if size:
            heap[place] = last
        return first

    def process_events(self):
        cdef Entry entry
        while not self.woken:
            if not self.heap or (<Entry>self.heap[0]).at > self.until:
                self.now = max(self.now, self.until)
                break
            entry = self.pop()
            self.now = max(self.now, entry.at)
            self.events += 1
            if self.events > self.events_max:
                raise TooManyEventsError(f"more than {self.events_max} events until {self.now:.3f} s")
            entry.action(*entry.arguments)
            if self.condition is not None and self.condition():
                return True
        return False
