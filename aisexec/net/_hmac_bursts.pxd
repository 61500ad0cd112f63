# Multi-buffer HMAC for compiled modules.

from aisexec.net._libcrypto cimport Hmac, Text

cdef class HmacBursts:
    cdef Hmac single
    cdef str algorithm
    cdef int number
    # The library's IMB_MGR, once it is loaded.
    cdef void *manager
    # The hash states after the key's ipad and opad blocks.
    cdef unsigned char inner[64]
    cdef unsigned char outer[64]
    # See _hmac_bursts.pyi.
    cdef readonly double cost

    cdef int prepare(self) except -1
    # Write the digests of at most TEXTS_MAX texts consecutively. Return False if the caller must hash them
    # singly.
    cdef bint digests(self, const Text *texts, Py_ssize_t count, unsigned char *digests) except -1
    cdef bint is_worth_while(self, const Text *texts, Py_ssize_t count) noexcept
    cdef bint submit(self, const Text *texts, Py_ssize_t count, unsigned char *digests) noexcept
