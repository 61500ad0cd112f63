from libc.stdint cimport uint16_t

from aisexec.totem._state cimport CoreState

cdef extern from "<sys/uio.h>" nogil:
    struct iovec:
        void *iov_base
        size_t iov_len

cdef class Packer:
    cdef object enqueue
    cdef CoreState core
    cdef unsigned char *data
    cdef uint16_t *lengths
    cdef Py_ssize_t room
    cdef Py_ssize_t packet_size
    cdef Py_ssize_t used
    cdef int count
    cdef int pending_continuation
    cdef int next_fragment
    cdef int guarantee
    cdef public bint tentative
    cdef bint taken_back

    # Packets may refer to the parts that lie within `source`. All other parts are copied during the call.
    cdef int add_vector(self, const iovec *parts, int count, int guarantee, bytes source) except -1
    cdef int close_packet(self, Py_ssize_t piece, bint more, iovec rest, bytes source) except -1
    cdef int emit(self, int fragmented, int continuation, iovec rest, bytes source) except -1
