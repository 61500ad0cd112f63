from libc.stdint cimport uint64_t

cdef enum:
    # aisexec.net.limits.REPLAY_WINDOW
    WINDOW = 4096
    WORDS = WINDOW // 64

cdef class ReplayWindow:
    cdef readonly double heard_at
    cdef readonly uint64_t highest
    cdef uint64_t floor
    cdef uint64_t next_floor
    cdef double rises_at
    # A bitmap, indexed by counter modulo WINDOW.
    cdef uint64_t[WORDS] seen

    cpdef bint is_new(self, uint64_t counter, double now) noexcept nogil
    cpdef void mark(self, uint64_t counter, double now) noexcept nogil
    cpdef bint is_silent(self, double now) noexcept nogil
