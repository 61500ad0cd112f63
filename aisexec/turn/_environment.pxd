cdef struct Call:
    int fd
    # True if the client has announced requests and its socket reports no error or hang-up.
    bint ordinary


cdef class Environment:
    # See _environment.pyi.
    cdef public bint spare_processor
    # Set by the journal's thread.
    cdef public bint journal_done

    cpdef double now(self) except? -1
    cpdef object pause(self, double seconds)
    cpdef double run_delay(self, int pid) except? -1
    cdef int calls(self, int clients, Call *found, int most) except -1
    cdef bint wait(self, int clients, int frames, double seconds) except -1
    cdef Py_ssize_t take_announced(self, int fd, Py_ssize_t most) except? -1
    cdef Py_ssize_t announce(self, int fd, Py_ssize_t events) except? -1
