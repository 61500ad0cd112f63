# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The SOBER-128 stream cipher (see _sober128.pyi). Words are little-endian, like all supported machines."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint32_t
from libc.string cimport memcpy

from aisexec.net import sober128_tables

cdef enum:
    WORDS = 17
    # The register's array has this many words: a power of two, so that an index wraps by a mask.
    SLOTS = 32

cdef struct State:
    # The shift register is circular, so a step moves `first` and not the words.
    uint32_t words[SLOTS]
    unsigned int first
    uint32_t constant

cdef uint32_t[256] SBOX = sober128_tables.SBOX
cdef uint32_t[256] FEEDBACK = sober128_tables.FEEDBACK


cdef class Sober128:
    cdef State keyed

    def __cinit__(self, bytes key not None):
        cdef uint32_t constant = 0
        cdef int index
        self.keyed.words[0] = self.keyed.words[1] = 1
        for index in range(2, WORDS):
            self.keyed.words[index] = self.keyed.words[index - 1] + self.keyed.words[index - 2]
        self.keyed.constant = sober128_tables.INITIAL_CONSTANT
        load(&self.keyed, key)
        while not constant >> 24:
            constant = next_word(&self.keyed)
        self.keyed.constant = constant

    def crypt(self, bytes iv not None, bytes data not None):
        cdef State state = self.keyed
        load(&state, iv)
        cdef Py_ssize_t size = PyBytes_GET_SIZE(data)
        cdef bytes result = PyBytes_FromStringAndSize(NULL, size)
        cdef const char *source = PyBytes_AS_STRING(data)
        cdef char *target = PyBytes_AS_STRING(result)
        while size >= 4:
            add_stream(&state, source, target, 4)
            source += 4
            target += 4
            size -= 4
        add_stream(&state, source, target, size)
        return result


cdef inline void add_stream(State *state, const char *source, char *target, size_t size) noexcept:
    """Xor at most four bytes with the next word of the key stream."""
    cdef uint32_t word = 0
    memcpy(&word, source, size)
    word ^= next_word(state)
    memcpy(target, &word, size)


cdef inline uint32_t *r(State *state, unsigned int index) noexcept:
    """Return the address of a word of the register. Word 0 is the oldest."""
    return &state.words[(state.first + index) & (SLOTS - 1)]


cdef inline uint32_t next_word(State *state) noexcept:
    """Step the shift register, and return the output."""
    cdef uint32_t word = r(state, 0)[0]
    r(state, WORDS)[0] = r(state, 15)[0] ^ r(state, 4)[0] ^ (word << 8) ^ FEEDBACK[word >> 24]
    state.first += 1
    word = r(state, 0)[0] + r(state, 16)[0]
    word ^= SBOX[word >> 24]
    word = (((word >> 8 | word << 24) + r(state, 1)[0]) ^ state.constant) + r(state, 6)[0]
    return (word ^ SBOX[word >> 24]) + r(state, 13)[0]


cdef int load(State *state, bytes data) except -1:
    """Mix a key or an IV into the shift register."""
    cdef Py_ssize_t size = PyBytes_GET_SIZE(data)
    cdef Py_ssize_t index
    cdef uint32_t word
    if size % 4:
        raise ValueError(f"the size of a key or IV must be a multiple of 4 bytes, not {size}")
    for index in range(size // 4):
        memcpy(&word, PyBytes_AS_STRING(data) + 4 * index, 4)
        r(state, 15)[0] += word
        diffuse(state)
    r(state, 15)[0] += <uint32_t>size
    for index in range(WORDS):
        diffuse(state)
    return 0


cdef inline void diffuse(State *state) noexcept:
    cdef uint32_t output = next_word(state)  # this moves the register, so it must come first
    r(state, 4)[0] ^= output
