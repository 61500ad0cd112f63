# The header of a sealed frame as a C struct; sealed_frame.py is the reference.
from libc.stdint cimport uint8_t, uint16_t, uint32_t, uint64_t

cdef packed struct SealedHead:  # aisexec.net.sealed_frame.HEADER
    uint16_t magic
    uint8_t version
    uint8_t algorithm
    uint8_t purpose
    uint32_t sender
    uint32_t target
    uint8_t[16] session
    uint64_t counter

cdef enum:
    MAGIC = 0xA15E
    FRAME = 1
    TO_ALL = 0
    HEADER_SIZE = 37
    TAG_SIZE = 16
    OVERHEAD = HEADER_SIZE + TAG_SIZE
    # The number of frames sealed with one key, minus one (aisexec.net.limits.KEY_FRAMES_BITS).
    KEY_FRAMES_MASK = (1 << 24) - 1

# Return whether the unauthenticated header addresses this node alone, which usually means a token.
cdef inline bint is_for_me_alone(const unsigned char *datagram, Py_ssize_t size, uint32_t nodeid) noexcept nogil:
    cdef const SealedHead *head = <const SealedHead *>datagram
    return size >= OVERHEAD and head.magic == MAGIC and head.purpose == FRAME and head.target == nodeid
