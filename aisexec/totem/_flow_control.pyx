# cython: language_level=3, cdivision=True
"""Computes how many messages a token visit may send (see _flow_control.pyi)."""


cdef class FlowControl:
    cpdef void reset(self) except *:
        self.sent_last_visit = self.queued_last_visit = 0

    cpdef int64_t allowance(self, int64_t fcc, uint32_t backlog, int64_t queued, int64_t window_size,
                            int64_t max_messages) except? -1:
        # An fcc above the window is invalid, and would never fall again if it stopped all senders. corosync's
        # unsigned subtraction also lets members keep sending.
        cdef int64_t allowed = min(max_messages, window_size - fcc) if fcc <= window_size else max_messages
        cdef uint32_t total = <uint32_t>(backlog + queued - self.queued_last_visit)
        cdef int64_t share = window_size * self.queued_last_visit // total if total else 0
        return min(allowed, share) if share > 0 else allowed

    cpdef uint32_t account_sent(self, uint32_t fcc, uint32_t sent) except? 0xFFFFFFFF:
        fcc += sent - self.sent_last_visit
        self.sent_last_visit = sent
        return fcc

    cpdef uint32_t account_queued(self, uint32_t backlog, uint32_t queued) except? 0xFFFFFFFF:
        backlog += queued - self.queued_last_visit
        self.queued_last_visit = queued
        return backlog
