# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Encrypts and authenticates knet packets (see _seal.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.string cimport memcpy, memset

from aisexec.net._libcrypto cimport (
    BLOCK_SIZE, DIGEST_SIZE_MAX, TEXTS_MAX, Cbc, Hmac, Text, cbc_decrypt, cbc_encrypt, equal, hmac_digests,
)

from aisexec.net._libcrypto import LibcryptoError

# The OpenSSL name and the key size in bytes of each cipher.
CIPHERS = {"aes256": ("aes-256-cbc", 32), "aes192": ("aes-192-cbc", 24), "aes128": ("aes-128-cbc", 16)}

cdef enum:
    # The number of salts that one call of the random source fetches.
    SALTS = 256


cdef class Seal:
    def __init__(self, cipher, hash, key not None, random):
        cdef bytes whole = bytes(key)
        cdef bytes begin = b""
        if hash is not None:
            self.hmac = Hmac(hash, whole)
            self.bursts = HmacBursts(hash, whole, self.hmac)
        if cipher is not None:
            name, size = CIPHERS[cipher]
            begin = whole[:size]
            self.cipher = Cbc(name, begin)
            self.front = BLOCK_SIZE
        if type(key) is bytearray:  # the caller will wipe the key, so leave no copies
            memset(PyBytes_AS_STRING(whole), 0, PyBytes_GET_SIZE(whole))
            if begin:
                memset(PyBytes_AS_STRING(begin), 0, PyBytes_GET_SIZE(begin))
        self.random = random
        self.salts = b""

    def seal(self, bytes packet not None):
        cdef Py_ssize_t size = PyBytes_GET_SIZE(packet)
        if size > DATAGRAM_MAX:
            raise ValueError(f"packet of {size} bytes")
        cdef bytes datagram = PyBytes_FromStringAndSize(NULL, self.sealed_size(size))
        cdef Text text = Text(<unsigned char *>PyBytes_AS_STRING(datagram), size)
        memcpy(text.data + self.front, PyBytes_AS_STRING(packet), size)
        self.close(&text, 1)
        return datagram

    def open(self, bytes datagram not None):
        cdef Text text = Text(<unsigned char *>PyBytes_AS_STRING(datagram), PyBytes_GET_SIZE(datagram))
        cdef unsigned char room[DATAGRAM_MAX]
        cdef const unsigned char *packet
        cdef bint authentic
        self.verify(&text, 1, &authentic)
        packet = self.packet(text.data, &text.size, room) if authentic else NULL
        return None if packet is NULL else PyBytes_FromStringAndSize(<const char *>packet, text.size)

    cdef Py_ssize_t sealed_size(self, Py_ssize_t packet) noexcept:
        if self.cipher is not None:
            packet += 2 * BLOCK_SIZE - packet % BLOCK_SIZE
        return packet if self.hmac is None else packet + self.hmac.size

    cdef int close(self, Text *datagrams, Py_ssize_t count) except -1:
        cdef unsigned char digests[TEXTS_MAX * DIGEST_SIZE_MAX]
        cdef Py_ssize_t each
        if self.hmac is None:
            return 0
        if self.cipher is not None:
            for each in range(count):
                self.salt(datagrams[each].data)
                pad(&datagrams[each])
            if not cbc_encrypt(self.cipher.encrypting, datagrams, count):
                raise LibcryptoError("libcrypto cannot encrypt")
        self.authenticate(datagrams, count, digests)
        for each in range(count):
            memcpy(datagrams[each].data + datagrams[each].size, digests + each * self.hmac.size, self.hmac.size)
        return 0

    cdef int authenticate(self, const Text *texts, Py_ssize_t count, unsigned char *digests) except -1:
        if not self.bursts.digests(texts, count, digests) and not hmac_digests(self.hmac, texts, count, digests):
            raise LibcryptoError("libcrypto cannot authenticate")
        return 0

    cdef int salt(self, unsigned char *out) except -1:
        """Write an unpredictable salt that is used only once."""
        if self.next_salt >= PyBytes_GET_SIZE(self.salts):
            self.salts = self.random(SALTS * BLOCK_SIZE)
            self.next_salt = 0
        memcpy(out, PyBytes_AS_STRING(self.salts) + self.next_salt, BLOCK_SIZE)
        self.next_salt += BLOCK_SIZE
        return 0

    cdef int verify(self, const Text *datagrams, Py_ssize_t count, bint *authentic) except -1:
        cdef unsigned char digests[TEXTS_MAX * DIGEST_SIZE_MAX]
        cdef Text texts[TEXTS_MAX]
        cdef Py_ssize_t each
        for each in range(count):
            authentic[each] = datagrams[each].size <= DATAGRAM_MAX
            texts[each] = datagrams[each]
            if self.hmac is not None:
                texts[each].size = max(1, datagrams[each].size - self.hmac.size)  # bursts reject empty texts
        if self.hmac is None:
            return 0
        self.authenticate(texts, count, digests)
        for each in range(count):
            authentic[each] = authentic[each] and datagrams[each].size > self.hmac.size and equal(
                digests + each * self.hmac.size, texts[each].data + texts[each].size, self.hmac.size)
        return 0

    cdef const unsigned char *packet(self, const unsigned char *datagram, Py_ssize_t *size,
                                     unsigned char *room) noexcept nogil:
        if self.hmac is not None:
            size[0] -= self.hmac.size
        if self.cipher is None:
            return datagram
        size[0] = cbc_decrypt(self.cipher.decrypting, datagram, size[0], room)
        return NULL if size[0] < 0 else room


cdef class CodecSeal(Seal):
    cdef object codec
    cdef Py_ssize_t digest_size

    def __init__(self, codec not None):
        self.codec = codec
        self.front = codec.salt_size
        self.digest_size = codec.digest_size

    cdef Py_ssize_t sealed_size(self, Py_ssize_t packet) noexcept:
        if self.front:
            packet += 2 * BLOCK_SIZE - packet % BLOCK_SIZE
        return packet + self.digest_size

    cdef int close(self, Text *datagrams, Py_ssize_t count) except -1:
        cdef bytes datagram
        cdef Py_ssize_t each, size
        for each in range(count):
            datagram = self.codec.seal(copy(datagrams[each].data + self.front, datagrams[each].size))
            size = self.sealed_size(datagrams[each].size)
            if len(datagram) != size:
                raise ValueError(f"the codec made a datagram of {len(datagram)} bytes instead of {size}")
            memcpy(datagrams[each].data, PyBytes_AS_STRING(datagram), size)
        return 0

    cdef int verify(self, const Text *datagrams, Py_ssize_t count, bint *authentic) except -1:
        cdef Py_ssize_t each
        for each in range(count):
            authentic[each] = datagrams[each].size <= DATAGRAM_MAX and self.codec.is_authentic(
                copy(datagrams[each].data, datagrams[each].size))
        return 0

    cdef const unsigned char *packet(self, const unsigned char *datagram, Py_ssize_t *size,
                                     unsigned char *room) noexcept nogil:
        return room if self.unpack(datagram, size, room) else NULL

    cdef bint unpack(self, const unsigned char *datagram, Py_ssize_t *size, unsigned char *room) noexcept with gil:
        cdef bytes packet = self.codec.packet(copy(datagram, size[0]))
        if packet is None or len(packet) > size[0]:
            return False
        size[0] = len(packet)
        memcpy(room, PyBytes_AS_STRING(packet), size[0])
        return True


cdef inline bytes copy(const unsigned char *data, Py_ssize_t size):
    return PyBytes_FromStringAndSize(<const char *>data, size)


cdef void pad(Text *datagram) noexcept:
    """Pad the packet to whole blocks, and set the size to that of the salt plus those blocks."""
    cdef int padding = BLOCK_SIZE - datagram.size % BLOCK_SIZE
    memset(datagram.data + BLOCK_SIZE + datagram.size, padding, padding)
    datagram.size += BLOCK_SIZE + padding
