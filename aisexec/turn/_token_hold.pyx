# cython: language_level=3, cdivision=True
"""Decides whether to delay the token for request-reply clients (see _token_hold.pyi)."""

from aisexec.turn import pacing

cdef double REPLY_SHARE = pacing.REPLY_SHARE
cdef double REQUEST_REPLY_SHARE = pacing.REQUEST_REPLY_SHARE
cdef double REPLY_MIN = pacing.REPLY_MIN
cdef double REPLY_MAX = pacing.REPLY_MAX
cdef double HOLD_SHARE = pacing.HOLD_SHARE
cdef double HOLD_MIN = pacing.HOLD_MIN
cdef double HOLD_MAX = pacing.HOLD_MAX
cdef double HOLD_ROOM = pacing.HOLD_ROOM
cdef long long REQUEST_REPLY_MAX = pacing.REQUEST_REPLY_MAX
cdef int MISSES_MAX = pacing.MISSES_MAX


cdef class TokenHold:
    def __init__(self):
        self.reply_time = REPLY_MAX

    cpdef bint begin(self, double now, double away, long long requests) except -1:
        if self.skips_left:
            self.skips_left -= 1
            return False
        self.until = now + max(HOLD_MIN, min(HOLD_MAX, HOLD_SHARE * away))
        self.reply_time = max(REPLY_MIN, min(
            REPLY_MAX, away * (REQUEST_REPLY_SHARE if requests <= REQUEST_REPLY_MAX else REPLY_SHARE)))
        return True

    cpdef bint may_continue(self, double now) except -1:
        return now < self.until

    cpdef Py_ssize_t reserve(self, Py_ssize_t visit) except -1:
        return <Py_ssize_t>(HOLD_ROOM * visit)

    cpdef void ended(self, bint replied) except *:
        if replied:
            self.misses = 0
            self.replies += 1
        else:
            self.misses = min(self.misses + 1, MISSES_MAX)
            self.skips_left = (1 << self.misses) - 1
