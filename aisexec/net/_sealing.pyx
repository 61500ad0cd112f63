# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Seals and opens frames in batches (see _sealing.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.limits cimport INT_MAX
from libc.stdint cimport uint64_t
from libc.string cimport memcmp, memcpy

from aisexec.net._frame_cipher cimport FrameCipher
from aisexec.net._replay_window cimport ReplayWindow
from aisexec.net._sealed_frame cimport (
    HEADER_SIZE,
    KEY_FRAMES_MASK,
    OVERHEAD,
    TO_ALL,
    SealedHead,
    is_for_me_alone,
)

from aisexec.net._libcrypto import LibcryptoError

cdef enum:
    # The frames processed per release of the GIL; as many as the kernel puts in one GRO batch.
    RUN_MAX = 64

cdef struct Job:
    unsigned char *datagram
    unsigned char *frame
    int size


cdef class BatchSealer:
    def __cinit__(self, sealer, clock, open_one, challenge_silent):
        self.sealer = sealer
        self.fast_path = sealer.fast_path
        self.clock = clock
        self.open_one = open_one
        self.challenge_silent = challenge_silent
        self.ask_at = float("-inf")

    cpdef list seal(self, list frames, uint32_t target):
        cdef Py_ssize_t count = len(frames)
        cdef uint64_t counter = self.sealer.counter
        if not count:
            return []
        if not self.has_key(counter + 1, counter + count):
            now = self.clock()
            return [self.sealer.seal(frame, now, target) for frame in frames]
        self.sealer.counter = counter + count
        if target == TO_ALL:
            self.sealer.last_to_all = frames[count - 1], self.clock()
        cdef SealedHead head = self.head
        head.target = target
        head.counter = counter + 1
        cdef list datagrams = []
        cdef Py_ssize_t start
        for start in range(0, count, RUN_MAX):
            self.seal_run(frames, start, &head, datagrams)
        return datagrams

    cdef bint has_key(self, uint64_t first, uint64_t last) except -1:
        """Return whether one key covers the counters `first` to `last`, and load it into `cipher` if so."""
        if (first ^ last) > KEY_FRAMES_MASK:
            return False
        if self.cipher is None or (first ^ self.head.counter) > KEY_FRAMES_MASK:
            found = self.sealer.frame_key(first)
            if found is None:
                return False
            memcpy(&self.head, PyBytes_AS_STRING(found[0]), HEADER_SIZE)
            self.cipher = found[1]
        return True

    def open(self, bytes datagrams not None, Py_ssize_t size, sender not None):
        if size < 1:
            raise ValueError(f"datagrams of {size} bytes")
        cdef list frames = []
        self.open_batch(content(datagrams), PyBytes_GET_SIZE(datagrams), size, sender, frames)
        return frames

    cdef int open_batch(self, const unsigned char *data, Py_ssize_t total, Py_ssize_t size, sender,
                        list frames) except -1:
        cdef double now = self.clock()
        cdef const unsigned char *end = data + total
        cdef Py_ssize_t opened
        while True:  # an empty buffer counts as one datagram
            opened = self.open_run(data, end, size, sender, now, frames)
            data += opened * size
            if opened == 0:
                frame = self.open_one(
                    PyBytes_FromStringAndSize(<const char *>data, min(size, end - data)), sender, now)
                if frame is not None:
                    frames.append((frame, sender))
                data += size
            if data >= end:
                break
        if now >= self.ask_at:
            self.ask_at = self.challenge_silent(now)
        return 0

    cdef int seal_run(self, list frames, Py_ssize_t start, SealedHead *head, list datagrams) except -1:
        """Seal up to RUN_MAX frames from `start` on. `head` is the header for the next frame."""
        cdef Job[RUN_MAX] jobs
        cdef Py_ssize_t count = min(<Py_ssize_t>RUN_MAX, len(frames) - start)
        cdef Py_ssize_t index
        cdef bytes frame, datagram
        for index in range(count):
            frame = frames[start + index]
            datagram = PyBytes_FromStringAndSize(NULL, sealed_size(frame))
            datagrams.append(datagram)
            jobs[index].size = <int>PyBytes_GET_SIZE(frame)
            jobs[index].frame = content(frame)
            jobs[index].datagram = content(datagram)
        self.start_work()
        with nogil:
            index = seal_jobs(jobs, count, self.cipher, head)
        self.working = False
        if index < count:
            raise LibcryptoError("libcrypto cannot encrypt a frame")
        return 0

    cdef Py_ssize_t open_run(self, const unsigned char *data, const unsigned char *end, Py_ssize_t size, sender,
                             double now, list frames) except -1:
        """Open consecutive datagrams of one session on the fast path. Return how many were opened."""
        cdef SealedHead head, other
        if not read_head(data, min(size, end - data), &head):
            return 0
        entry = self.fast_path.get(PyBytes_FromStringAndSize(<char *>&head, HEADER_SIZE))
        if entry is None:
            return 0
        cdef FrameCipher cipher = entry[0]
        cdef ReplayWindow window = entry[1]
        if window.is_silent(now):
            return 0
        cdef Job[RUN_MAX] jobs
        cdef Py_ssize_t count = 0
        cdef Py_ssize_t length
        cdef bytes frame
        cdef list opened = []
        while data < end and count < RUN_MAX:
            length = min(size, end - data)
            if not read_head(data, length, &other) or memcmp(&head, &other, HEADER_SIZE) != 0:
                break
            jobs[count].size = <int>(length - OVERHEAD)
            frame = PyBytes_FromStringAndSize(NULL, jobs[count].size)
            opened.append((frame, sender))
            jobs[count].frame = content(frame)
            jobs[count].datagram = <unsigned char *>data
            count += 1
            data += length
        self.start_work()
        with nogil:
            count = open_jobs(jobs, count, cipher, window, now)
        self.working = False
        frames += opened if count == len(opened) else opened[:count]
        return count

    cdef int start_work(self) except -1:
        """Mark the ciphers as in use; only one thread at a time may use them."""
        if self.working:
            raise RuntimeError("another thread is sealing or opening frames with the same keys")
        self.working = True
        return 0


cdef inline unsigned char *content(bytes data) noexcept:
    return <unsigned char *>PyBytes_AS_STRING(data)


cdef inline Py_ssize_t sealed_size(bytes frame) except -1:
    if frame is None:
        raise TypeError("frames must be bytes")
    if PyBytes_GET_SIZE(frame) > INT_MAX - OVERHEAD:
        raise ValueError(f"a frame of {PyBytes_GET_SIZE(frame)} bytes cannot be sealed")
    return PyBytes_GET_SIZE(frame) + OVERHEAD


cdef inline bint read_head(const unsigned char *datagram, Py_ssize_t size, SealedHead *head) noexcept:
    """Copy the header with its counter rounded down to its key's first, which is the lookup key of
    `fast_path`.
    """
    if not OVERHEAD <= size <= INT_MAX:
        return False
    memcpy(head, datagram, HEADER_SIZE)
    head.counter &= ~<uint64_t>KEY_FRAMES_MASK
    return True


cdef Py_ssize_t seal_jobs(Job *jobs, Py_ssize_t count, FrameCipher cipher, SealedHead *head) noexcept nogil:
    """Seal the jobs in order and return how many succeeded."""
    cdef Py_ssize_t index
    for index in range(count):
        memcpy(jobs[index].datagram, head, HEADER_SIZE)
        head.counter += 1
        if not cipher.seal_datagram(jobs[index].datagram, jobs[index].frame, jobs[index].size):
            return index
    return count


cdef Py_ssize_t open_jobs(Job *jobs, Py_ssize_t count, FrameCipher cipher, ReplayWindow window,
                          double now) noexcept nogil:
    """Open the jobs up to the first replayed or unauthentic one, and return how many succeeded."""
    cdef Py_ssize_t index
    cdef uint64_t counter
    for index in range(count):
        counter = (<SealedHead *>jobs[index].datagram).counter
        if (not window.is_new(counter, now)
                or not cipher.open_datagram(jobs[index].datagram, jobs[index].size, jobs[index].frame)):
            return index
        window.mark(counter, now)
    return count


def is_for_one(bytes datagram not None, uint32_t nodeid):
    return is_for_me_alone(content(datagram), PyBytes_GET_SIZE(datagram), nodeid)
