# OpenSSL's ciphers and HMACs for compiled modules. Objects hold a key, and functions use it without the GIL.
# Only one thread at a time may use an object.
#
#     cdef Aead key = Aead("aes-256-gcm", secret)
#     with nogil:
#         aead_seal(key.sealing, nonce, header, header_size, data, size, out)

cdef enum:
    NONCE_SIZE = 12
    TAG_SIZE = 16
    BLOCK_SIZE = 16
    # EVP_MAX_MD_SIZE
    DIGEST_SIZE_MAX = 64

cdef extern from *:
    """
    typedef struct evp_cipher_ctx_st EVP_CIPHER_CTX;
    typedef struct hmac_ctx_st HMAC_CTX;
    """
    ctypedef struct EVP_CIPHER_CTX:
        pass
    ctypedef struct HMAC_CTX:
        pass

cdef class Aead:
    cdef EVP_CIPHER_CTX *sealing
    cdef EVP_CIPHER_CTX *opening

# `out` must have room for size + TAG_SIZE bytes. Return False if OpenSSL fails.
cdef bint aead_seal(EVP_CIPHER_CTX *sealing, const unsigned char *nonce, const unsigned char *header,
                    int header_size, const unsigned char *data, int size, unsigned char *out) noexcept nogil

# `size` excludes the tag that follows the data. Return False, leaving `out` undefined, if authentication
# fails.
cdef bint aead_open(EVP_CIPHER_CTX *opening, const unsigned char *nonce, const unsigned char *header,
                    int header_size, const unsigned char *sealed, int size, unsigned char *out) noexcept nogil

cdef enum:
    # The maximum number of texts that are processed in one call.
    TEXTS_MAX = 64

cdef struct Text:
    unsigned char *data
    Py_ssize_t size

# Encrypting several packets in parallel takes a fraction of the time of encrypting them in turn.

cdef class Cbc:
    cdef EVP_CIPHER_CTX *encrypting
    cdef EVP_CIPHER_CTX *decrypting

# Each text is an IV followed by whole blocks, padding included, which are encrypted in place.
cdef bint cbc_encrypt(EVP_CIPHER_CTX *encrypting, const Text *texts, Py_ssize_t count) noexcept nogil

# Decrypt the data that follows the IV. Return its size without padding, or -1 if length or padding is
# invalid. `out` must have room for `size` bytes. Verify the HMAC first.
cdef Py_ssize_t cbc_decrypt(EVP_CIPHER_CTX *decrypting, const unsigned char *data, Py_ssize_t size,
                            unsigned char *out) noexcept nogil

cdef class Hmac:
    cdef HMAC_CTX *context
    cdef readonly int size

# `digest` must have room for DIGEST_SIZE_MAX bytes; the first Hmac.size are written.
cdef bint hmac_digest(HMAC_CTX *context, const unsigned char *data, size_t size,
                      unsigned char *digest) noexcept nogil

# Hash many texts and write their digests consecutively.
cdef bint hmac_digests(Hmac hmac, const Text *texts, Py_ssize_t count, unsigned char *digests) noexcept nogil

# Write the hash states (at most 64 bytes each) after the key's ipad and opad blocks (RFC 2104). Return False
# if this libcrypto does not expose them.
cdef bint hmac_states(str algorithm, bytes key, unsigned char *inner, unsigned char *outer) except -1

# Compare in constant time.
cdef bint equal(const unsigned char *one, const unsigned char *other, size_t size) noexcept nogil
