from libc.stdint cimport uint32_t

from aisexec.net._libcrypto cimport TEXTS_MAX, Text
from aisexec.net.knet._seal cimport Seal


cdef class Outgoing:
    cdef readonly int seq
    cdef readonly long long count
    cdef readonly long long size
    # The header of the next packet.
    cdef unsigned char head[14]
    cdef uint32_t target
    # The packets that have been written into their datagrams but are not sealed yet.
    cdef Text packets[TEXTS_MAX]
    cdef Py_ssize_t ready

    cpdef list batches(self, list frames, uint32_t target, int payload, Seal seal, int compression=*)
    cdef int cut(self, bytes frame, Py_ssize_t payload, Seal seal, list out) except -1
    cdef int put(self, char *datagram, const char *data, Py_ssize_t size, Seal seal) except -1
