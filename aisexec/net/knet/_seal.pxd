from aisexec.net._hmac_bursts cimport HmacBursts
from aisexec.net._libcrypto cimport Cbc, Hmac, Text

cdef enum:
    # The size in bytes of the longest UDP datagram.
    DATAGRAM_MAX = 65535


cdef class Seal:
    cdef Cbc cipher
    cdef Hmac hmac
    cdef HmacBursts bursts
    cdef object random
    cdef bytes salts
    cdef Py_ssize_t next_salt
    # The offset of the packet in its datagram.
    cdef int front

    cdef int authenticate(self, const Text *texts, Py_ssize_t count, unsigned char *digests) except -1
    cdef int salt(self, unsigned char *out) except -1
    # Return the datagram size for a packet of this size.
    cdef Py_ssize_t sealed_size(self, Py_ssize_t packet) noexcept
    # Seal at most TEXTS_MAX packets in place. Each starts at `front` in a datagram of sealed_size() bytes.
    # Text.size is the packet's size on entry and is overwritten.
    cdef int close(self, Text *datagrams, Py_ssize_t count) except -1
    # Set genuine[i] for each of at most TEXTS_MAX datagrams that was sealed with this key.
    cdef int verify(self, const Text *datagrams, Py_ssize_t count, bint *authentic) except -1
    # Return the packet in an authentic datagram, in place or decrypted into `room` (of the datagram's size),
    # and set `size` to the packet's. Return NULL if it is malformed.
    cdef const unsigned char *packet(self, const unsigned char *datagram, Py_ssize_t *size,
                                     unsigned char *room) noexcept nogil
