# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The replay protection window of a session (see _replay_window.pyi)."""

cimport cython
from libc.string cimport memset

from aisexec.net.limits import LATENESS_MAX, SILENCE_MAX

cdef double lateness_max = LATENESS_MAX
cdef double silence_max = SILENCE_MAX


@cython.final
cdef class ReplayWindow:
    def __cinit__(self, uint64_t floor, double now):
        self.heard_at = now
        self.highest = self.floor = self.next_floor = floor
        self.rises_at = now + lateness_max

    cpdef bint is_new(self, uint64_t counter, double now) noexcept nogil:
        if now >= self.rises_at:
            raise_floor(self, now)
        if counter > self.highest:
            return True
        return (self.highest - counter < WINDOW and counter > self.floor
                and not self.seen[counter % WINDOW // 64] >> counter % 64 & 1)

    cpdef void mark(self, uint64_t counter, double now) noexcept nogil:
        self.heard_at = now
        if counter > self.highest:
            advance(self, counter)
        self.seen[counter % WINDOW // 64] |= <uint64_t>1 << counter % 64

    cpdef bint is_silent(self, double now) noexcept nogil:
        return now - self.heard_at > silence_max


cdef void advance(ReplayWindow window, uint64_t highest) noexcept nogil:
    cdef uint64_t passed
    if highest - window.highest >= WINDOW:
        memset(window.seen, 0, sizeof(window.seen))
    else:
        for passed in range(window.highest + 1, highest):
            window.seen[passed % WINDOW // 64] &= ~(<uint64_t>1 << passed % 64)
    window.highest = highest


cdef void raise_floor(ReplayWindow window, double now) noexcept nogil:
    window.floor = window.highest if now - window.heard_at >= lateness_max else window.next_floor
    window.next_floor = window.highest
    window.rises_at = now + lateness_max
