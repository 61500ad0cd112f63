from aisexec_tools.sim.cluster._agenda cimport Agenda


cdef enum Waiting:
    NOT_WAITING
    FOR_TIME
    FOR_CLIENTS
    FOR_CLIENTS_OR_FRAMES
    TIME_IS_OVER


cdef class Process:
    cdef public list frames
    cdef readonly object sockets
    cdef public double pace
    cdef readonly bint suspended
    cdef readonly bint ended
    cdef public double waited
    cdef Agenda network
    cdef double zero
    cdef double rate
    cdef double shown
    cdef object receive
    cdef bint paced
    cdef object soon
    cdef list watchers
    cdef bint runs
    # While blocked in a turn: what it waits for, the poll set of its clients, and a count of waits.
    cdef Waiting waiting
    cdef int clients
    cdef long long waits

    cpdef double now(self) except? -1
    cpdef object do(self, callback)
    cpdef object advance(self)
    cpdef bint wait(self, int clients, bint frames, double seconds) except -1
    cdef int run(self) except -1
    cdef object next_callback(self)
    cdef bint is_ready(self, Waiting waiting) except -1
    cdef int wait_for(self, Waiting waiting, double seconds) except -1
    cdef int wake(self) except -1
