# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Seals and opens frames with libcrypto (see _frame_cipher.pyi)."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from libc.string cimport memcpy

from aisexec.net._libcrypto cimport (
    DIGEST_SIZE_MAX,
    NONCE_SIZE,
    Aead,
    Hmac,
    aead_open,
    aead_seal,
    equal,
    hmac_digest,
)
from aisexec.net._sealed_frame cimport HEADER_SIZE, TAG_SIZE


@cython.final
cdef class FrameCipher:
    def __cinit__(self, str algorithm not None, bytes key not None):
        if "-" in algorithm:
            self.aead = Aead(algorithm, key)
        else:
            self.hmac = Hmac(algorithm, key)

    def seal(self, bytes nonce not None, bytes data not None, bytes header not None):
        if self.hmac is None:
            return self.aead.seal(nonce, data, header)
        return data + self.hmac.digest(header + data)[:TAG_SIZE]

    def open(self, bytes nonce not None, bytes sealed not None, bytes header not None):
        if self.hmac is None:
            return self.aead.open(nonce, sealed, header)
        if len(sealed) < TAG_SIZE:
            return None
        cdef bytes data = sealed[:len(sealed) - TAG_SIZE]
        cdef bytes digest = self.hmac.digest(header + data)
        cdef const unsigned char *tag = <const unsigned char *>PyBytes_AS_STRING(sealed) + len(data)
        return data if equal(<const unsigned char *>PyBytes_AS_STRING(digest), tag, TAG_SIZE) else None

    cdef bint seal_datagram(self, unsigned char *datagram, const unsigned char *frame, int size) noexcept nogil:
        cdef unsigned char digest[DIGEST_SIZE_MAX]
        if self.hmac is None:
            return aead_seal(self.aead.sealing, datagram + HEADER_SIZE - NONCE_SIZE, datagram, HEADER_SIZE,
                             frame, size, datagram + HEADER_SIZE)
        memcpy(datagram + HEADER_SIZE, frame, size)
        if not hmac_digest(self.hmac.context, datagram, HEADER_SIZE + size, digest):
            return False
        memcpy(datagram + HEADER_SIZE + size, digest, TAG_SIZE)
        return True

    cdef bint open_datagram(self, const unsigned char *datagram, int size, unsigned char *frame) noexcept nogil:
        cdef unsigned char digest[DIGEST_SIZE_MAX]
        if self.hmac is None:
            return aead_open(self.aead.opening, datagram + HEADER_SIZE - NONCE_SIZE, datagram, HEADER_SIZE,
                             datagram + HEADER_SIZE, size, frame)
        if (not hmac_digest(self.hmac.context, datagram, HEADER_SIZE + size, digest)
                or not equal(digest, datagram + HEADER_SIZE + size, TAG_SIZE)):
            return False
        memcpy(frame, datagram + HEADER_SIZE, size)
        return True
