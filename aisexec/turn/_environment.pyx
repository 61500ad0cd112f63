# cython: language_level=3
"""The base class for a turn's clock, waiting and client sockets (see _environment.pyi)."""


cdef class Environment:
    cpdef double now(self) except? -1:
        raise NotImplementedError

    cpdef object pause(self, double seconds):
        raise NotImplementedError

    cpdef double run_delay(self, int pid) except? -1:
        return 0.0

    cdef int calls(self, int clients, Call *found, int most) except -1:
        """Write up to `most` ready clients to `found` and return their number."""
        raise NotImplementedError

    cdef bint wait(self, int clients, int frames, double seconds) except -1:
        """Wait for a client, for descriptor `frames` (unless -1) or for the timeout. Return True if a client
        may be ready.
        """
        raise NotImplementedError

    cdef Py_ssize_t take_announced(self, int fd, Py_ssize_t most) except? -1:
        """Return how many new requests a client has announced; 0 means an error or a hang-up."""
        raise NotImplementedError

    cdef Py_ssize_t announce(self, int fd, Py_ssize_t events) except? -1:
        """Notify a client of `events` events, and return how many notifications were sent."""
        raise NotImplementedError
