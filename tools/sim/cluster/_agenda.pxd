cdef class Entry:
    cdef double at
    cdef long long tie
    cdef object action
    cdef tuple arguments


cdef class Agenda:
    cdef public double now
    cdef public long long events
    cdef public double until
    cdef public long long events_max
    cdef public object condition
    cdef readonly list woken
    cdef list heap
    cdef long long tie

    cpdef object push(self, double at, action, tuple arguments)
    cdef Entry pop(self)
