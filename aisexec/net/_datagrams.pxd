from libc.stdint cimport uint32_t

from aisexec.net._sealing cimport BatchSealer
from aisexec.net._transport cimport FrameCounts, FrameTransport

# The result of one recvmsg: `size` bytes in datagrams of `step` bytes (the last may be shorter), or size -1.
cdef struct Batch:
    Py_ssize_t size
    Py_ssize_t step
    int errnum

# Read one GRO batch into `buffer`. Return the sender's name, or None if there is nothing to accept.
cdef object read_batch(int fd, bytearray buffer, dict names, check_sender, bint wait, Batch *batch)

cdef struct Received:
    Py_ssize_t frames
    Py_ssize_t bytes
    int errnum

cdef list receive_frames(int fd, bytearray buffer, dict names, check_sender, Py_ssize_t frames_max,
                         Py_ssize_t bytes_max, bint until_token, BatchSealer sealing, uint32_t sealed_for,
                         bint wait, Received *received)

cdef struct Sent:
    Py_ssize_t frames
    Py_ssize_t bytes
    int errnum
    Py_ssize_t failed

cdef int send_run(int fd, list frames, Py_ssize_t start, bytes address, bint in_runs, Sent *sent) except -1


cdef class Source:
    cdef int fd
    cdef readonly dict names
    cdef object check_sender


cdef class Datagrams(FrameTransport):
    cdef public Source tokens
    cdef public Source messages
    cdef public int sender
    cdef public dict addresses
    cdef public bytes broadcast_address
    cdef public bint accepts_gso
    cdef public BatchSealer sealing
    cdef public uint32_t nodeid
    cdef public object test_loss
    cdef public FrameCounts stats
    cdef readonly dict orders
    cdef bytearray buffer

    cdef list read(self, Source source, bint until_token, bint wait)
    cdef int send_to_all(self, list datagrams) except -1
    cdef int send_to(self, bytes address, list datagrams) except -1
    cdef list ring_order_after(self, nodeid)
