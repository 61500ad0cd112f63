cdef class VisitBudget:
    cdef readonly long long limit
    cdef readonly long long spent
    cdef readonly long long spent_last_visit
    cdef readonly double shortest_rotation

    cpdef void reset(self) except *
    cpdef void on_rotation(self, double rotation, double timeout) except *
    cpdef bint admits(self, long long size) except -1
    cpdef Py_ssize_t fitting(self, queue, Py_ssize_t allowed) except -1
    cpdef void spend(self, long long size) except *
    cpdef void end_visit(self) except *
