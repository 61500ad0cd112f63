from aisexec.net._libcrypto cimport Aead, Hmac

cdef class FrameCipher:
    cdef Aead aead
    cdef Hmac hmac

    # Append the sealed frame and its tag to the header in `datagram`. Return False if OpenSSL fails.
    cdef bint seal_datagram(self, unsigned char *datagram, const unsigned char *frame, int size) noexcept nogil

    # `size` is the frame's size. Return False if authentication fails; `frame` is then undefined.
    cdef bint open_datagram(self, const unsigned char *datagram, int size, unsigned char *frame) noexcept nogil
