from libc.stdint cimport uint8_t, uint32_t

cdef class Sink:
    # Return 1 if the message was consumed, 0 to pass it on to Python. `message` is valid only during the
    # call.
    cdef int take(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1
    # Return 1 if the long message in `parts` was consumed, 0 to have it joined and passed to `take`. The parts
    # are immutable, and may be kept.
    cdef int take_parts(self, uint32_t nodeid, list parts) except -1


cdef class OpenMessage:
    # The message so far is the first `used` bytes of `data`, followed by `views` of frames.
    cdef unsigned char *data
    cdef size_t used
    cdef size_t capacity
    cdef list views
    cdef readonly size_t size
    cdef readonly uint8_t fragment

    cdef int add(self, const unsigned char *piece, size_t size, bytes frame, bint is_last) except -1
    cdef int append(self, const unsigned char *piece, size_t size) except -1
    cdef int gather(self) except -1
    cdef list parts(self)


cdef class Assembly:
    cdef object upper
    cdef object on_malformed
    cdef public Sink sink
    cdef dict opened
    cdef OpenMessage spare
    cdef public bint stop

    cpdef Py_ssize_t frames(self, list frames, Py_ssize_t start=*) except -1
    cdef object take_packet(self, uint32_t nodeid, const unsigned char *packet, size_t size, bytes frame)
    cdef int whole(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1
    cdef int begin(self, uint32_t nodeid, const unsigned char *piece, size_t size, uint8_t fragment,
                   bytes frame) except -1
    cdef object continue_message(self, uint32_t nodeid, const unsigned char *piece, size_t size, uint8_t continuation,
                      uint8_t fragmented, bytes frame)
