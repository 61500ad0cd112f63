# cython: language_level=3, cdivision=True
"""Limits the bytes of a token visit to what the line carries in time (see _visit_budget.pyi)."""

from libc.math cimport INFINITY

from aisexec.totem._wire cimport McastHead

from aisexec.totem.limits import VISIT_BYTES_MIN, VISIT_STEP, VISIT_TIME_SHARE

cdef long long _bytes_min = VISIT_BYTES_MIN
cdef double _step = VISIT_STEP
cdef double _time_share = VISIT_TIME_SHARE


cdef class VisitBudget:
    def __init__(self):
        self.reset()

    cpdef void reset(self) except *:
        self.limit = _bytes_min
        self.spent = self.spent_last_visit = 0
        self.shortest_rotation = INFINITY

    cpdef void on_rotation(self, double rotation, double timeout) except *:
        cdef double wanted, taken, factor
        self.shortest_rotation = min(self.shortest_rotation, rotation)
        # The shortest rotation is the distance between the members, which smaller visits would not reduce.
        wanted = max(0.0, timeout - self.shortest_rotation) * _time_share
        taken = rotation - self.shortest_rotation
        factor = _step if taken * _step <= wanted else max(wanted / taken, 1 / _step)
        if factor >= 1:
            self.limit = max(self.limit, <long long>(self.spent_last_visit * factor))
        elif self.spent_last_visit > _bytes_min:
            self.limit = max(_bytes_min, <long long>(self.spent_last_visit * factor))

    cpdef bint admits(self, long long size) except -1:
        return self.spent + size <= self.limit

    cpdef Py_ssize_t fitting(self, queue, Py_ssize_t allowed) except -1:
        cdef Py_ssize_t count = 0
        cdef long long size = 0
        cdef tuple entry
        for entry in queue:
            size += sizeof(McastHead) + len(entry[0]) + (len(entry[2]) if len(entry) > 2 else 0)
            if count >= allowed or not self.admits(size):
                break
            count += 1
        return count

    cpdef void spend(self, long long size) except *:
        self.spent += size

    cpdef void end_visit(self) except *:
        self.spent_last_visit = self.spent
        self.spent = 0
