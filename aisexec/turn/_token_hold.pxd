cdef class TokenHold:
    cdef public double reply_time
    cdef public unsigned long long replies
    cdef double until
    cdef int misses
    cdef long skips_left

    cpdef bint begin(self, double now, double away, long long requests) except -1
    cpdef bint may_continue(self, double now) except -1
    cpdef Py_ssize_t reserve(self, Py_ssize_t visit) except -1
    cpdef void ended(self, bint replied) except *
