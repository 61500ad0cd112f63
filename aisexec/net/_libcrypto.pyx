# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Bindings to OpenSSL's libcrypto, loaded at run time (see _libcrypto.pyi).

Only functions and constants common to OpenSSL 1.1, 3 and 4 are used; see evp.h, hmac.h, EVP_EncryptInit(3)
and HMAC(3).
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.limits cimport INT_MAX
from libc.stdint cimport uint64_t
from libc.string cimport memcpy, memset

cdef extern from "<string.h>" nogil:
    void explicit_bzero(void *data, size_t size)

cdef extern from "<dlfcn.h>" nogil:
    void *dlopen(const char *name, int flags)
    void *dlsym(void *library, const char *name)
    int RTLD_NOW
    int RTLD_LOCAL

cdef extern from *:
    """
    typedef struct evp_cipher_st EVP_CIPHER;
    typedef struct evp_md_st EVP_MD;
    typedef struct engine_st ENGINE;
    """
    ctypedef struct EVP_CIPHER:
        pass
    ctypedef struct EVP_MD:
        pass
    ctypedef struct ENGINE:
        pass

cdef enum:
    # crypto.h
    OPENSSL_VERSION = 0
    # evp.h
    EVP_CTRL_AEAD_GET_TAG = 0x10
    EVP_CTRL_AEAD_SET_TAG = 0x11
    # Larger than SHA512_CTX, the largest hash context in sha.h.
    HASH_CONTEXT_MAX = 256
    HASH_BLOCK_MAX = 128

NAMES = ("libcrypto.so.3", "libcrypto.so.4", "libcrypto.so.1.1")

# Algorithms and their key sizes in bytes.
AEADS = {"aes-128-gcm": 16, "aes-192-gcm": 24, "aes-256-gcm": 32, "chacha20-poly1305": 32}
CBCS = {"aes-128-cbc": 16, "aes-192-cbc": 24, "aes-256-cbc": 32}
# The ECB cipher for each CBC algorithm; this module does the chaining itself.
BLOCKS = {"aes-128-cbc": "aes-128-ecb", "aes-192-cbc": "aes-192-ecb", "aes-256-cbc": "aes-256-ecb"}
# The block sizes of the hashes whose internal state can be read.
HASH_BLOCKS = {"sha1": 64, "sha256": 64, "sha384": 128, "sha512": 128}
HASHES = ("md5", "sha1", "sha256", "sha384", "sha512")

ctypedef int (*CipherInit)(EVP_CIPHER_CTX *ctx, const EVP_CIPHER *type, ENGINE *impl, const unsigned char *key,
                           const unsigned char *iv) noexcept nogil
ctypedef int (*CipherUpdate)(EVP_CIPHER_CTX *ctx, unsigned char *out, int *outl, const unsigned char *data,
                             int inl) noexcept nogil
ctypedef int (*CipherFinal)(EVP_CIPHER_CTX *ctx, unsigned char *out, int *outl) noexcept nogil

ctypedef int (*HashInit)(void *context) noexcept nogil
ctypedef int (*HashUpdate)(void *context, const void *data, size_t size) noexcept nogil
ctypedef int (*HashFinal)(unsigned char *digest, void *context) noexcept nogil

# Each member has the name of the function it points to.
cdef struct Functions:
    const char *(*OpenSSL_version)(int type) noexcept nogil
    void (*ERR_clear_error)() noexcept nogil
    int (*CRYPTO_memcmp)(const void *a, const void *b, size_t len) noexcept nogil
    const EVP_CIPHER *(*EVP_get_cipherbyname)(const char *name) noexcept nogil
    EVP_CIPHER_CTX *(*EVP_CIPHER_CTX_new)() noexcept nogil
    void (*EVP_CIPHER_CTX_free)(EVP_CIPHER_CTX *ctx) noexcept nogil
    int (*EVP_CIPHER_CTX_set_padding)(EVP_CIPHER_CTX *ctx, int padding) noexcept nogil
    int (*EVP_CIPHER_CTX_ctrl)(EVP_CIPHER_CTX *ctx, int type, int arg, void *ptr) noexcept nogil
    CipherInit EVP_EncryptInit_ex
    CipherUpdate EVP_EncryptUpdate
    CipherFinal EVP_EncryptFinal_ex
    CipherInit EVP_DecryptInit_ex
    CipherUpdate EVP_DecryptUpdate
    CipherFinal EVP_DecryptFinal_ex
    const EVP_MD *(*EVP_get_digestbyname)(const char *name) noexcept nogil
    HMAC_CTX *(*HMAC_CTX_new)() noexcept nogil
    void (*HMAC_CTX_free)(HMAC_CTX *ctx) noexcept nogil
    size_t (*HMAC_size)(const HMAC_CTX *ctx) noexcept nogil
    int (*HMAC_Init_ex)(HMAC_CTX *ctx, const void *key, int len, const EVP_MD *md, ENGINE *impl) noexcept nogil
    int (*HMAC_Update)(HMAC_CTX *ctx, const unsigned char *data, size_t len) noexcept nogil
    int (*HMAC_Final)(HMAC_CTX *ctx, unsigned char *md, unsigned int *len) noexcept nogil

cdef Functions crypto
cdef void *_library = NULL


class LibcryptoError(Exception):
    pass


cdef int find(void *library, const char *name, void **function) except -1:
    function[0] = dlsym(library, name)
    if function[0] is NULL:
        raise LibcryptoError(f"libcrypto has no function {name.decode()}")
    return 0


def load(names):
    global crypto, _library
    cdef void *library = NULL
    cdef Functions found
    for name in names:
        library = dlopen(name.encode(), RTLD_NOW | RTLD_LOCAL)
        if library is not NULL:
            break
    else:
        raise LibcryptoError(f"cannot load {' or '.join(names)}")
    find(library, b"OpenSSL_version", <void **>&found.OpenSSL_version)
    find(library, b"ERR_clear_error", <void **>&found.ERR_clear_error)
    find(library, b"CRYPTO_memcmp", <void **>&found.CRYPTO_memcmp)
    find(library, b"EVP_get_cipherbyname", <void **>&found.EVP_get_cipherbyname)
    find(library, b"EVP_CIPHER_CTX_new", <void **>&found.EVP_CIPHER_CTX_new)
    find(library, b"EVP_CIPHER_CTX_free", <void **>&found.EVP_CIPHER_CTX_free)
    find(library, b"EVP_CIPHER_CTX_set_padding", <void **>&found.EVP_CIPHER_CTX_set_padding)
    find(library, b"EVP_CIPHER_CTX_ctrl", <void **>&found.EVP_CIPHER_CTX_ctrl)
    find(library, b"EVP_EncryptInit_ex", <void **>&found.EVP_EncryptInit_ex)
    find(library, b"EVP_EncryptUpdate", <void **>&found.EVP_EncryptUpdate)
    find(library, b"EVP_EncryptFinal_ex", <void **>&found.EVP_EncryptFinal_ex)
    find(library, b"EVP_DecryptInit_ex", <void **>&found.EVP_DecryptInit_ex)
    find(library, b"EVP_DecryptUpdate", <void **>&found.EVP_DecryptUpdate)
    find(library, b"EVP_DecryptFinal_ex", <void **>&found.EVP_DecryptFinal_ex)
    find(library, b"EVP_get_digestbyname", <void **>&found.EVP_get_digestbyname)
    find(library, b"HMAC_CTX_new", <void **>&found.HMAC_CTX_new)
    find(library, b"HMAC_CTX_free", <void **>&found.HMAC_CTX_free)
    find(library, b"HMAC_size", <void **>&found.HMAC_size)
    find(library, b"HMAC_Init_ex", <void **>&found.HMAC_Init_ex)
    find(library, b"HMAC_Update", <void **>&found.HMAC_Update)
    find(library, b"HMAC_Final", <void **>&found.HMAC_Final)
    _library = library
    crypto = found  # never unloaded, because objects may still use it
    return crypto.OpenSSL_version(OPENSSL_VERSION).decode()


LIBRARY = LOAD_ERROR = ""


def library():
    global LIBRARY, LOAD_ERROR
    if not LIBRARY and not LOAD_ERROR:
        try:
            LIBRARY = load(NAMES)
        except LibcryptoError as error:
            LOAD_ERROR = str(error)
    if LOAD_ERROR:
        raise LibcryptoError(LOAD_ERROR)
    return LIBRARY


cdef int check(str algorithm, sizes, Py_ssize_t size) except -1:
    """Load the library, and check the algorithm's name and key size."""
    library()
    if algorithm not in sizes:
        raise LibcryptoError(f"{algorithm} is not one of {', '.join(sizes)}")
    if size != sizes[algorithm]:
        raise LibcryptoError(f"{algorithm} needs a key of {sizes[algorithm]} bytes, not {size}")
    return 0


cdef int check_size(bytes data) except -1:
    """Reject data whose length does not fit the `int` that OpenSSL uses."""
    if PyBytes_GET_SIZE(data) > INT_MAX - DIGEST_SIZE_MAX:
        raise ValueError(f"{PyBytes_GET_SIZE(data)} bytes are too many for one call")
    return 0


cdef inline const unsigned char *content(bytes data) noexcept:
    return <const unsigned char *>PyBytes_AS_STRING(data)


cdef EVP_CIPHER_CTX *cipher_context(str algorithm, bytes key, CipherInit init) except NULL:
    """Return a new cipher context, with the key schedule computed once."""
    cdef const EVP_CIPHER *cipher = crypto.EVP_get_cipherbyname(algorithm.encode())
    cdef EVP_CIPHER_CTX *context = crypto.EVP_CIPHER_CTX_new()
    if context is NULL:
        raise MemoryError
    if cipher is NULL or init(context, cipher, NULL, content(key), NULL) != 1:
        crypto.EVP_CIPHER_CTX_free(context)
        crypto.ERR_clear_error()
        raise LibcryptoError(f"{LIBRARY} refuses {algorithm}")
    return context


cdef class Aead:
    def __cinit__(self, str algorithm not None, bytes key not None):
        check(algorithm, AEADS, len(key))
        self.sealing = cipher_context(algorithm, key, crypto.EVP_EncryptInit_ex)
        self.opening = cipher_context(algorithm, key, crypto.EVP_DecryptInit_ex)

    def __dealloc__(self):
        if self.sealing is not NULL:
            crypto.EVP_CIPHER_CTX_free(self.sealing)
        if self.opening is not NULL:
            crypto.EVP_CIPHER_CTX_free(self.opening)

    def seal(self, bytes nonce not None, bytes data not None, bytes header not None):
        check_nonce(nonce)
        check_size(data)
        check_size(header)
        cdef bytes sealed = PyBytes_FromStringAndSize(NULL, len(data) + TAG_SIZE)
        if not aead_seal(self.sealing, content(nonce), content(header), <int>len(header), content(data),
                         <int>len(data), <unsigned char *>PyBytes_AS_STRING(sealed)):
            raise LibcryptoError(f"{LIBRARY} cannot encrypt")
        return sealed

    def open(self, bytes nonce not None, bytes sealed not None, bytes header not None):
        check_nonce(nonce)
        check_size(sealed)
        check_size(header)
        cdef Py_ssize_t size = len(sealed) - TAG_SIZE
        if size < 0:
            return None
        cdef bytes data = PyBytes_FromStringAndSize(NULL, size)
        if aead_open(self.opening, content(nonce), content(header), <int>len(header), content(sealed),
                     <int>size, <unsigned char *>PyBytes_AS_STRING(data)):
            return data
        return None


cdef int check_nonce(bytes nonce) except -1:
    if len(nonce) != NONCE_SIZE:
        raise ValueError(f"a nonce has {NONCE_SIZE} bytes, not {len(nonce)}")
    return 0


cdef bint aead_seal(EVP_CIPHER_CTX *sealing, const unsigned char *nonce, const unsigned char *header,
                    int header_size, const unsigned char *data, int size, unsigned char *out) noexcept nogil:
    cdef int written = 0
    if (crypto.EVP_EncryptInit_ex(sealing, NULL, NULL, NULL, nonce) == 1
            and crypto.EVP_EncryptUpdate(sealing, NULL, &written, header, header_size) == 1
            and crypto.EVP_EncryptUpdate(sealing, out, &written, data, size) == 1
            and crypto.EVP_EncryptFinal_ex(sealing, out + size, &written) == 1
            and crypto.EVP_CIPHER_CTX_ctrl(sealing, EVP_CTRL_AEAD_GET_TAG, TAG_SIZE, out + size) == 1):
        return True
    crypto.ERR_clear_error()
    return False


cdef bint aead_open(EVP_CIPHER_CTX *opening, const unsigned char *nonce, const unsigned char *header,
                    int header_size, const unsigned char *sealed, int size, unsigned char *out) noexcept nogil:
    cdef int written = 0
    # ChaCha20-Poly1305 needs the tag to be set before the nonce.
    if (crypto.EVP_CIPHER_CTX_ctrl(opening, EVP_CTRL_AEAD_SET_TAG, TAG_SIZE, <void *>(sealed + size)) == 1
            and crypto.EVP_DecryptInit_ex(opening, NULL, NULL, NULL, nonce) == 1
            and crypto.EVP_DecryptUpdate(opening, NULL, &written, header, header_size) == 1
            and crypto.EVP_DecryptUpdate(opening, out, &written, sealed, size) == 1
            and crypto.EVP_DecryptFinal_ex(opening, out + size, &written) == 1):
        return True
    crypto.ERR_clear_error()
    return False


cdef class Cbc:
    def __cinit__(self, str algorithm not None, bytes key not None):
        check(algorithm, CBCS, len(key))
        self.encrypting = cipher_context(BLOCKS[algorithm], key, crypto.EVP_EncryptInit_ex)
        self.decrypting = cipher_context(BLOCKS[algorithm], key, crypto.EVP_DecryptInit_ex)
        crypto.EVP_CIPHER_CTX_set_padding(self.encrypting, 0)
        crypto.EVP_CIPHER_CTX_set_padding(self.decrypting, 0)

    def __dealloc__(self):
        if self.encrypting is not NULL:
            crypto.EVP_CIPHER_CTX_free(self.encrypting)
        if self.decrypting is not NULL:
            crypto.EVP_CIPHER_CTX_free(self.decrypting)

    def encrypt(self, bytes iv not None, bytes data not None):
        check_iv(iv)
        check_size(data)
        cdef int padding = BLOCK_SIZE - len(data) % BLOCK_SIZE
        cdef bytearray whole = bytearray(iv + data + bytes([padding]) * padding)
        cdef Text text = Text(whole, len(whole))
        return bytes(whole[BLOCK_SIZE:]) if cbc_encrypt(self.encrypting, &text, 1) else None

    def decrypt(self, bytes iv not None, bytes data not None):
        check_iv(iv)
        check_size(data)
        cdef bytes whole = iv + data
        cdef bytearray out = bytearray(len(whole))
        cdef Py_ssize_t size = cbc_decrypt(self.decrypting, content(whole), len(whole), out)
        return None if size < 0 else bytes(out[:size])


cdef int check_iv(bytes iv) except -1:
    if len(iv) != BLOCK_SIZE:
        raise ValueError(f"an IV has {BLOCK_SIZE} bytes, not {len(iv)}")
    return 0


cdef inline void add_block(unsigned char *out, const unsigned char *one, const unsigned char *other) noexcept nogil:
    cdef uint64_t sum[2]
    cdef uint64_t more[2]
    memcpy(sum, one, BLOCK_SIZE)
    memcpy(more, other, BLOCK_SIZE)
    sum[0] ^= more[0]
    sum[1] ^= more[1]
    memcpy(out, sum, BLOCK_SIZE)


cdef bint cbc_encrypt(EVP_CIPHER_CTX *encrypting, const Text *texts, Py_ssize_t count) noexcept nogil:
    """Encrypt the texts in parallel, one block of each per call: CBC is sequential only within a text."""
    cdef unsigned char row[TEXTS_MAX * BLOCK_SIZE]
    cdef Py_ssize_t at = BLOCK_SIZE
    cdef Py_ssize_t text
    cdef int size, written
    while True:
        size = 0
        for text in range(count):
            if at < texts[text].size:
                add_block(row + size, texts[text].data + at, texts[text].data + at - BLOCK_SIZE)
                size += BLOCK_SIZE
        if size == 0:
            return True
        if crypto.EVP_EncryptUpdate(encrypting, row, &written, row, size) != 1:
            crypto.ERR_clear_error()
            return False
        size = 0
        for text in range(count):
            if at < texts[text].size:
                memcpy(texts[text].data + at, row + size, BLOCK_SIZE)
                size += BLOCK_SIZE
        at += BLOCK_SIZE


cdef Py_ssize_t cbc_decrypt(EVP_CIPHER_CTX *decrypting, const unsigned char *data, Py_ssize_t size,
                            unsigned char *out) noexcept nogil:
    cdef int written = 0
    cdef Py_ssize_t at
    cdef int padding
    size -= BLOCK_SIZE
    if size <= 0 or size % BLOCK_SIZE:
        return -1
    if crypto.EVP_DecryptUpdate(decrypting, out, &written, data + BLOCK_SIZE, <int>size) != 1:
        crypto.ERR_clear_error()
        return -1
    for at in range(size // BLOCK_SIZE):
        add_block(out + at * BLOCK_SIZE, out + at * BLOCK_SIZE, data + at * BLOCK_SIZE)
    padding = out[size - 1]
    if not 0 < padding <= BLOCK_SIZE:
        return -1
    for at in range(size - padding, size):
        if out[at] != padding:
            return -1
    return size - padding


cdef class Hmac:
    def __cinit__(self, str algorithm not None, bytes key not None):
        check(algorithm, dict.fromkeys(HASHES, len(key)), len(key))
        check_size(key)
        self.context = crypto.HMAC_CTX_new()
        if self.context is NULL:
            raise MemoryError
        cdef const EVP_MD *digest = crypto.EVP_get_digestbyname(algorithm.encode())
        if (digest is NULL
                or crypto.HMAC_Init_ex(self.context, content(key), <int>len(key), digest, NULL) != 1):
            crypto.ERR_clear_error()
            raise LibcryptoError(f"{LIBRARY} refuses {algorithm}")
        self.size = <int>crypto.HMAC_size(self.context)

    def __dealloc__(self):
        if self.context is not NULL:
            crypto.HMAC_CTX_free(self.context)

    def digest(self, bytes data not None):
        cdef unsigned char digest[DIGEST_SIZE_MAX]
        if not hmac_digest(self.context, content(data), len(data), digest):
            raise LibcryptoError(f"{LIBRARY} cannot authenticate")
        return PyBytes_FromStringAndSize(<char *>digest, self.size)


cdef bint hmac_digest(HMAC_CTX *context, const unsigned char *data, size_t size,
                      unsigned char *digest) noexcept nogil:
    cdef unsigned int written = 0
    if (crypto.HMAC_Init_ex(context, NULL, 0, NULL, NULL) == 1
            and crypto.HMAC_Update(context, data, size) == 1
            and crypto.HMAC_Final(context, digest, &written) == 1):
        return True
    crypto.ERR_clear_error()
    return False


cdef bint hmac_digests(Hmac hmac, const Text *texts, Py_ssize_t count, unsigned char *digests) noexcept nogil:
    cdef Py_ssize_t text
    for text in range(count):
        if not hmac_digest(hmac.context, texts[text].data, texts[text].size, digests + text * hmac.size):
            return False
    return True


cdef bint hmac_states(str algorithm, bytes key, unsigned char *inner, unsigned char *outer) except -1:
    """Use sha.h, whose contexts start with the state. OpenSSL 3 deprecates its functions, so they may be
    missing.
    """
    cdef unsigned char block[HASH_BLOCK_MAX]
    cdef unsigned char context[HASH_CONTEXT_MAX]
    cdef Py_ssize_t size = HASH_BLOCKS.get(algorithm, 0)
    cdef Py_ssize_t at
    cdef bytes name = algorithm.upper().encode()
    cdef HashInit init = <HashInit>dlsym(_library, name + b"_Init")
    cdef HashUpdate update = <HashUpdate>dlsym(_library, name + b"_Update")
    cdef HashFinal final = <HashFinal>dlsym(_library, name + b"_Final")
    if not size or init is NULL or update is NULL or final is NULL:
        return False
    memset(block, 0, size)
    if len(key) <= size:
        memcpy(block, content(key), len(key))
    elif init(context) != 1 or update(context, content(key), len(key)) != 1 or final(block, context) != 1:
        return False
    for at in range(size):
        block[at] ^= 0x36
    if init(context) != 1 or update(context, block, size) != 1:
        return False
    memcpy(inner, context, DIGEST_SIZE_MAX)
    for at in range(size):
        block[at] ^= 0x36 ^ 0x5C
    if init(context) != 1 or update(context, block, size) != 1:
        return False
    memcpy(outer, context, DIGEST_SIZE_MAX)
    explicit_bzero(block, sizeof(block))
    explicit_bzero(context, sizeof(context))
    return True


cdef bint equal(const unsigned char *one, const unsigned char *other, size_t size) noexcept nogil:
    return crypto.CRYPTO_memcmp(one, other, size) == 0
