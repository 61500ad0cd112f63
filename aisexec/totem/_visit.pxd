from libc.stdint cimport uint32_t

from aisexec.totem._state cimport CoreState

# The caller must have checked the frame with is_token().
cdef bint visit(CoreState core, bytes frame, sender) except -1
cdef bint is_for_us_alone(CoreState core, bytes frame, uint32_t tolerated) except -1
cdef bint take_up(CoreState core) except -1
