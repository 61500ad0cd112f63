# Seals and opens frames in batches (see _sealing.pyi).
from libc.stdint cimport uint32_t, uint64_t

from aisexec.net._frame_cipher cimport FrameCipher
from aisexec.net._sealed_frame cimport SealedHead

cdef class BatchSealer:
    cdef object sealer
    cdef dict fast_path
    cdef object clock
    cdef object open_one
    cdef object challenge_silent
    cdef double ask_at
    cdef bint working
    # The current sending key, and a header template for frames sealed with it.
    cdef FrameCipher cipher
    cdef SealedHead head

    cpdef list seal(self, list frames, uint32_t target)

    # Open consecutive datagrams of `size` bytes (the last may be shorter) and append (frame, sender) to
    # `frames`.
    cdef int open_batch(self, const unsigned char *data, Py_ssize_t total, Py_ssize_t size, sender,
                        list frames) except -1

    cdef int start_work(self) except -1
    cdef bint has_key(self, uint64_t first, uint64_t last) except -1
    cdef int seal_run(self, list frames, Py_ssize_t start, SealedHead *head, list datagrams) except -1
    cdef Py_ssize_t open_run(self, const unsigned char *data, const unsigned char *end, Py_ssize_t size, sender,
                             double now, list frames) except -1
